package pace

import "time"

// Rest returns the pause that the source of a large snapshot asks for after its last chunk.
func Rest(source any) time.Duration {
	if s, ok := source.(interface{ Rest() time.Duration }); ok {
		return s.Rest()
	}
	return 0
}
