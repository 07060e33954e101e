package apps

import (
	"os"
	"testing"
	"time"
)

// fakeQEMU notes its accelerators in the file boots. If they include KVM, it prints the file kvm, and stalls like QEMU
// unless that is empty. Otherwise it answers like a guest that has booted.
const fakeQEMU = `#!/usr/bin/perl
use IO::Socket::UNIX;
my $accelerators = join ",", "@ARGV" =~ /-accel (\w+)/g;
system "echo $accelerators >>boots";
my $agent = IO::Socket::UNIX->new("agent") or die;
sleep 1;
if ($accelerators =~ /kvm/ && -s "kvm") { system "cat kvm >&2" } else { print $agent "0\n" }
sleep;
`

// TestMachineFallsBackToEmulation boots a guest twice, with a fake QEMU.
func TestMachineFallsBackToEmulation(t *testing.T) {
	const fallback = "kvm,tcg\ntcg\ntcg\n"
	for _, c := range []struct{ name, message, boots string }{
		{"KVM works", "", "kvm,tcg\nkvm,tcg\n"},
		{"emulation failure", "KVM internal error. Suberror: 1\nemulation failure\n", fallback},
		{"failed entry", "KVM: entry failed, hardware error 0x80000021\n", fallback},
		{"failed run", "error: kvm run failed Bad address\n", fallback},
	} {
		t.Run(c.name, func(t *testing.T) {
			g := newGuest(t)
			g.host.patience = 20 * time.Second
			g.host.write("kvm", c.message)
			check(t, os.WriteFile(g.host.path("bin/qemu-system-x86_64"), []byte(fakeQEMU), 0o700))
			for range 2 {
				g.boot()
				g.cutPower()
			}
			if boots := readFile(t, g.host.path("boots")); boots != c.boots {
				t.Errorf("QEMU ran with the accelerators %q, want %q", boots, c.boots)
			}
		})
	}
}
