package input

import (
	"errors"
	"io"
)

// FileBytesMax bounds a file of configuration, certificates or credentials.
const FileBytesMax = 1 << 20

// ErrTooLarge is the error of ReadAll beyond FileBytesMax.
var ErrTooLarge = errors.New("must not be larger than 1 MiB; is it the right file?")

// ReadAll returns the content of such a file. It also ends on a pipe or a device, whose size is not known before.
func ReadAll(file io.Reader) ([]byte, error) {
	content, err := io.ReadAll(io.LimitReader(file, FileBytesMax+1))
	if len(content) > FileBytesMax {
		return nil, ErrTooLarge
	}
	return content, err
}
