package sim

import "time"

// dropLargePackets gives a link a wrong MTU. Two thirds of the values do not fit.
func dropLargePackets(s *Script, v []*Node) {
	s.run.workload.cfg.ValueBytes = 4 << 10
	degradeLinks(s, v, 1, linkFault{packetBytesMax: 1400})
}

// flapLink cuts a link again and again. The longest time between two cuts lets the nodes return to it.
func flapLink(s *Script, v []*Node) {
	type period struct{ Down, Up time.Duration }
	p := oneOf(s, "down and up for", period{300 * ms, 300 * ms}, period{700 * ms, 1500 * ms}, period{1200 * ms, 400 * ms},
		period{3000 * ms, 3000 * ms}, period{1500 * ms, 13000 * ms})
	for at := time.Duration(0); at < *lastsFlag; at += p.Down + p.Up {
		s.After(at, func() { degradeLinks(s, v, 1, linkFault{downUntil: s.run.loop.now + p.Down}) })
	}
}
