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
