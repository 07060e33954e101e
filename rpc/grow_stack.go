package rpc

// callStackBytes is about the stack that a unary call needs.
const callStackBytes = 10 << 10

// growStack makes room for a call while the stack is shallow. Under a light load, the garbage collector shrinks the
// stack of each of gRPC's workers between two calls. To copy it again deep in a handler, and several times, costs
// far more. The argument and the result keep the compiler from removing the frame.
//
//go:noinline
func growStack(index int) byte {
	var frame [callStackBytes]byte
	return frame[index]
}
