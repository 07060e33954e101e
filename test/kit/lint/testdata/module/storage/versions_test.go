package storage

var _ = pebble.FormatNewest // want versions "changes with Pebble"
