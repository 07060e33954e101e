// Package input reads values as people type, paste and save them. Each kind of value has one parser,
// which flags, environment variables, settings and the client library share.
//
//	Clean          any value: without CR, and without blanks, byte order marks and quotes around it
//	Split          lists
//	ParseInteger   1000000, 1,000,000, 1e6, 1M; always decimal. ParseCount and ParseNumber read the same forms
//	ParseSize      512MiB, Docker's 512m, Kubernetes' 512Mi and 2G
//	ParseRate      50MiB/s
//	ParseDuration  90s, 1d12h, 5 min
//	ParseTime      2026-03-01 14:05 UTC, what date(1) prints, @1772373900, 10m ago
//	ParseBool      true, yes, on, 1
//	ReadAll        files of configuration, up to a limit
//	DecodeText     files in UTF-8, or in UTF-16 with a byte order mark; NewTextReader for large ones
//
// Package address, below this one, reads addresses. It stands apart because it imports package net,
// which code that runs in the simulation must not.
//
// Keys and values never pass through these functions: they are exact bytes.
//
// A text that a parser accepts keeps its meaning in all later releases. What is stored or sent to
// another node is the value in its canonical form, never the text that was typed.
//
// Errors begin with "must". The caller names the flag or setting, and the text.
package input
