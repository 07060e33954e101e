package main

// With cgo Pebble's cache and memtables come from malloc. glibc gives each thread an arena, in which freed blocks stay for that
// thread, and it stops returning large blocks to the system once one was freed. That takes twice the cache and more. So there is one
// arena, and a fixed size from which blocks are mapped. A constructor says so before Go starts threads.

/*
#include <stdlib.h>
#ifdef __GLIBC__
#include <malloc.h>
__attribute__((constructor)) static void limit_malloc(void) {
	mallopt(M_ARENA_MAX, 1);
	mallopt(M_MMAP_THRESHOLD, 1 << 20);
}
#endif
*/
import "C"
