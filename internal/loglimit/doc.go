// Package loglimit bounds how often a line is written to a log.
//
//	limit := loglimit.New(1, time.Minute)
//	if omitted, ok := limit.Allow(name, time.Now()); ok {
//		log.Warn("lookup failed", "name", name, "suppressed", omitted)
//	}
package loglimit
