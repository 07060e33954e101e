// Package output writes what the user of a command reads: JSON documents, tables, progress, questions
// and logs. Counts, sizes and durations are formatted by internal/words.
//
// The result of a command goes to standard output; with -o json it is exactly one document. All else goes to
// standard error. Only a terminal gets colours, folded lines and lines that change.
package output
