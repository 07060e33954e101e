package driver

// This file has the names of release f564b88.

import "github.com/kiloraft/kiloraft/placement/catalog"

// Deprecated: use PollNow.
func (d *Driver) Wake() { d.PollNow() }

// Deprecated: use DirectoryUpdater.
type Feeder = DirectoryUpdater

// Deprecated: use DirectoryUpdaterConfig.
type FeederConfig = DirectoryUpdaterConfig

// Deprecated: use NewDirectoryUpdater.
func NewFeeder(cfg DirectoryUpdaterConfig) *DirectoryUpdater { return NewDirectoryUpdater(cfg) }

// Deprecated: use OperationStatus.
type OperationNote = OperationStatus

// Deprecated: use ShardStatus.
type ShardNote = ShardStatus

// Deprecated: use catalog.DirectoryRow.
type DirectoryRow = catalog.DirectoryRow
