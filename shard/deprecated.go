package shard

// This file has the names of release f564b88.

// DrawMax is the former name of AllocateMax.
//
// Deprecated: use AllocateMax.
const DrawMax = AllocateMax

// RangeStepsMax is the former name of DeleteRangeVersionsMax.
//
// Deprecated: use DeleteRangeVersionsMax.
const RangeStepsMax = DeleteRangeVersionsMax

// FarthestPlaces is the former name of DistanceMax.
//
// Deprecated: use DistanceMax.
const FarthestPlaces = DistanceMax

// Leaving is the former name of Decommissioning.
//
// Deprecated: use Decommissioning.
const Leaving = Decommissioning

// KindDraw is the former name of KindAllocate.
//
// Deprecated: use KindAllocate.
const KindDraw = KindAllocate

// KindFloor is the former name of KindSetGCThreshold.
//
// Deprecated: use KindSetGCThreshold.
const KindFloor = KindSetGCThreshold

// KindDigest is the former name of KindComputeDigest.
//
// Deprecated: use KindComputeDigest.
const KindDigest = KindComputeDigest

// KindVerify is the former name of KindCompareDigest.
//
// Deprecated: use KindCompareDigest.
const KindVerify = KindCompareDigest

// Greeting is the former name of ServerHandshake.
//
// Deprecated: use ServerHandshake.
type Greeting = ServerHandshake

// Hello is the former name of ClientHandshake.
//
// Deprecated: use ClientHandshake.
type Hello = ClientHandshake

// Deprecated: use AppendServerHandshake.
func AppendGreeting(b []byte, h ServerHandshake) []byte { return AppendServerHandshake(b, h) }

// Deprecated: use AppendClientHandshake.
func AppendHello(b []byte, h ClientHandshake) []byte { return AppendClientHandshake(b, h) }

// Deprecated: use DecodeServerHandshake.
func DecodeGreeting(b []byte) (ServerHandshake, error) { return DecodeServerHandshake(b) }

// Deprecated: use DecodeClientHandshake.
func DecodeHello(b []byte) (ClientHandshake, error) { return DecodeClientHandshake(b) }

// Deprecated: use RoutingKey.
func (c *Command) Anchor() []byte { return c.RoutingKey() }

// Deprecated: use IsJoint.
func (d *Descriptor) Joint() bool { return d.IsJoint() }

// Deprecated: use SpanError.
func (d *Descriptor) Parted() error { return d.SpanError() }

// Deprecated: use WasRemoved.
func (d *Descriptor) Removed(id ReplicaID) bool { return d.WasRemoved(id) }

// Deprecated: use IsRange.
func (k Kind) Spans() bool { return k.IsRange() }

// Deprecated: use IsInternal.
func (k Kind) Upkeep() bool { return k.IsInternal() }

// Deprecated: use IsWrite.
func (k Kind) Write() bool { return k.IsWrite() }
