package audit

import (
	"os"

	"golang.org/x/sys/unix"
)

// standardStream returns the stream of the process that a path stands for, or nil.
func standardStream(path string) *os.File {
	return map[string]*os.File{"-": os.Stdout, "/dev/stdout": os.Stdout, "/dev/stderr": os.Stderr}[path]
}

// stream is an output that the process has inherited. It is not opened by its path: under systemd it is a socket, for which that fails.
// If it is a file, it is not the node's to rotate.
type stream struct{ file *os.File }

// openStream duplicates the descriptor, because Go ends a process whose standard output is a broken pipe.
func openStream(inherited *os.File) (stream, error) {
	descriptor, err := unix.FcntlInt(inherited.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return stream{}, err
	}
	return stream{os.NewFile(uintptr(descriptor), inherited.Name())}, nil
}

func (s stream) append(lines []byte) error {
	_, err := s.file.Write(lines)
	return err
}

func (stream) sync() error { return nil }
func (s stream) close()    { _ = s.file.Close() } // append has reported what matters
