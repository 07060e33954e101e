package apps

import (
	"bufio"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"os"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

// guestPatience bounds a script. It allows for emulation, which is some ten times slower than the host.
const guestPatience = 12 * time.Minute

// fasterEmulation has parameters of the kernel. QEMU translates a program again for each address at which it is loaded,
// and any other clock than the TSC is a device that it must emulate at each reading.
const fasterEmulation = "norandmaps tsc=reliable clocksource=tsc mitigations=off init_on_alloc=0"

// kvmFailure matches what QEMU prints if KVM cannot run a guest, as on some hosts that are virtual machines themselves.
// QEMU then stops the guest, but neither ends nor tries its next accelerator.
var kvmFailure = regexp.MustCompile(`KVM internal error|KVM: entry failed|kvm run failed`)

// guest is Debian in QEMU. Its shell runs scripts there, as root and in /root. They reach it through a serial port.
type guest struct {
	shell
	host    shell
	qemu    *subprocess.Process
	agent   net.Conn // nil while the guest cannot answer
	answers *bufio.Reader

	emulated bool   // QEMU does not try KVM
	devices  string // further flags of QEMU
}

func machineScript(t *testing.T, name string) string { return readFile(t, "testdata/machine/"+name) }

// bootGuest boots a fresh machine, which has no network device. Its /root has bin/release like a checkout.
// Before that the host runs the script prepare, which finds the guest's files in ./root.
func bootGuest(t *testing.T, prepare string) *guest {
	g := newGuest(t)
	g.makeDisk(machineScript(t, "prepare.sh") +
		"install -Dt root/root/bin/release " + released(t, ".") + "/*.{deb,oci.tar}\n" + prepare)
	g.boot()
	return g
}

func newGuest(t *testing.T) *guest {
	g := &guest{host: newShell(t)}
	g.host.patience = guestPatience
	g.shell = shell{T: t, patience: guestPatience / 2, remote: g.execute}
	return g
}

// makeDisk copies a fresh Debian to ./root, adds the agent, runs the script prepare, and makes a disk of the result.
func (g *guest) makeDisk(prepare string) {
	g.Helper()
	if runtime.GOARCH != "amd64" {
		g.Fatal("the guest gets the host's programs, so the host must be amd64")
	}
	g.host.run("cp -a " + shellQuote(os.Getenv("DEBIAN_ROOT")) + " root\n" +
		"install " + shellQuote(projectPath(g.T, "test/etcd/apps/testdata/machine/agent.sh")) +
		" root/usr/local/bin/agent\n" + prepare)
	g.host.run("mkfs.ext4 -q -E lazy_itable_init=0 -d root disk 20G; mv root/boot .; rm -r root")
}

// boot returns when the agent has answered. Once KVM has failed, this boot and all later ones use emulation.
func (g *guest) boot() {
	g.Helper()
	g.startQEMU()
	if !g.emulated && g.kvmFails() {
		g.Log("KVM cannot run the guest, so QEMU emulates the CPU")
		g.cutPower()
		g.emulated = true
		g.startQEMU()
	}
	g.readAnswer("the boot")
}

// kvmFails waits until QEMU reports a failure of KVM, or the boot has ended in another way.
func (g *guest) kvmFails() (failed bool) {
	g.Helper()
	agent := g.agent
	g.agent = nil // if the wait fails, nobody can ask the guest for its logs
	g.host.await("the boot", func() error {
		check(g.T, agent.SetReadDeadline(time.Now().Add(10*time.Millisecond)))
		_, err := g.answers.Peek(1)
		if failed = kvmFailure.MatchString(g.qemu.Log()); !failed && errors.Is(err, os.ErrDeadlineExceeded) {
			return err
		}
		return nil
	})
	g.agent = agent
	return failed
}

func (g *guest) startQEMU() {
	g.Helper()
	accelerators := "-accel kvm -accel tcg"
	if g.emulated {
		accelerators = "-accel tcg"
	}
	port, err := net.ListenUnix("unix", &net.UnixAddr{Name: g.host.path("agent")})
	check(g.T, err)
	defer port.Close()
	// The flags -L serve a QEMU that was only unpacked. The CPU lacks the instructions for AES and CRC, whose emulation
	// is slower than plain code.
	g.qemu = g.host.start("console.log", `usr=$(dirname "$(command -v qemu-system-x86_64)")/..
		QEMU_MODULE_DIR=$usr/lib/x86_64-linux-gnu/qemu exec qemu-system-x86_64 -L "$usr/share/qemu" -L "$usr/share/seabios" \
		`+accelerators+` -cpu qemu64 -smp 2 -m 4096 -nodefaults -nic none -display none -no-reboot -serial stdio \
		-device virtio-rng -device virtio-serial -chardev socket,id=agent,path=agent \
		-device virtserialport,chardev=agent,name=agent -drive file=disk,format=raw,if=virtio \
		-kernel boot/vmlinuz* -initrd boot/initrd* `+g.devices+` \
		-append "root=/dev/vda rw console=ttyS0 quiet net.ifnames=0 \
		systemd.mask=serial-getty@ttyS0.service `+fasterEmulation+`"`)
	check(g.T, port.SetDeadline(time.Now().Add(patience)))
	agent, err := port.Accept()
	check(g.T, err)
	g.Cleanup(func() {
		defer agent.Close()
		if g.Failed() && g.agent == agent {
			logs, _ := g.execute("(set +e; journalctl -n 60; tail -n 20 *.log /var/log/pods/*/*/*.log) | cut -c -400")
			fmt.Println(logs)
		}
	})
	g.agent, g.answers = agent, bufio.NewReader(agent)
}

// cutPower ends the machine at once. It loses all that its kernel has not given to the disk.
func (g *guest) cutPower() {
	g.host.kill(g.qemu.ID())
	g.agent = nil
}

// execute runs a script in the guest, and prints it with its output: the log of a test is its transcript.
func (g *guest) execute(script string) (string, error) {
	g.Helper()
	began := time.Now()
	_, err := fmt.Fprintln(g.agent, base64.StdEncoding.EncodeToString([]byte(script)))
	check(g.T, err)
	output, code := g.readAnswer(script)
	fmt.Printf("guest# %s\n%.3000s\n(exit code %s after %.0f s)\n", strings.Join(strings.Fields(script), " "),
		subprocess.LastLines(output, 25), code, time.Since(began).Seconds())
	if code != "0" {
		return output, fmt.Errorf("%s\nexit code %s: %s", script, code, subprocess.LastLines(output, 12))
	}
	return output, nil
}

func (g *guest) readAnswer(what string) (output, code string) {
	g.Helper()
	check(g.T, g.agent.SetReadDeadline(time.Now().Add(guestPatience)))
	line, err := g.answers.ReadString('\n')
	if err != nil {
		g.agent = nil
		g.Fatalf("%s\nhas no end: %v", what, err)
	}
	code, encoded, _ := strings.Cut(strings.TrimSpace(line), " ")
	text, err := base64.StdEncoding.DecodeString(encoded)
	check(g.T, err)
	return string(text), code
}

// follow types a block of the manual, which must succeed and print all phrases.
func (g *guest) follow(page, heading string, index int, phrases ...string) {
	g.Helper()
	g.expect(blockOf(g.T, page, heading, index), phrases...)
}

// pushImages starts registry.example.org in the guest, and gives it both images.
func (g *guest) pushImages() {
	g.Helper()
	g.run(machineScript(g.T, "registry.sh"))
	g.awaitOutput("the registry", "curl -fsS https://registry.example.org/v2/")
	g.follow(installingPage, "Images", 0)
}
