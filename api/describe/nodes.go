package describe

import "github.com/kiloraft/kiloraft/shard"

// nameBytesMax bounds what a message shows of a member's name.
const nameBytesMax = 128

// MemberName returns the --name of a member as printable text.
func MemberName(name string) string { return shard.AbbreviateUserKey([]byte(name), nameBytesMax) }

// AddressAndName returns "10.0.0.3:2380, n3", or only the address if the node has no name.
func AddressAndName(address, name string) string {
	if name == "" {
		return address
	}
	return address + ", " + MemberName(name)
}
