// Package socket reads and writes a node's connections without waking another thread.
//
// Go treats every system call as one that may block. The first call after an idle moment wakes the runtime's monitor
// thread (sysmon), which then polls every 20 µs until the process is idle again. Under a light load that happens for
// each message, and costs more than the message. But Go's sockets never block: a goroutine waits in the poller. So
// [Raw] calls read and write without telling the scheduler.
//
// The monitor also preempts goroutines. It still wakes for the process's next timer, and for any access to a file.
package socket
