// Package admission decides which calls get a node's memory and CPUs, so that no client can exhaust them or starve the others.
//
//	budget := admission.NewBudget(bytesMax)                // one for the node
//	memory := budget.Connection(closed).NewReservation()   // one for each call
//	defer memory.Close()
//	if err := memory.Reserve(len(request)); err != nil {
//		return err
//	}
//
// A budget is a bound. A reservation is what one call holds of it. A caller reserves before it uses something, and releases
// afterwards. Closing a reservation releases the rest. All types are safe for concurrent use, and their errors are the statuses
// that etcd's clients should get.
//
// # Refusing (budget.go)
//
// In the simple case a call knows a size before it allocates: a request has a length prefix, and a page has a limit. The Budget
// refuses what does not fit. It never waits, because two calls that each hold half of their response would wait for each other.
//
// One greedy client would then have all others refused. So reservations count by Connection, and a connection gets memory only if
// as much stays free as it then holds. One takes at most half of the budget, the next one half of the rest. Many greedy ones still
// use it up, so a connection that holds little may overdraw the budget by a fixed amount. That is for requests and
// tiny answers. Otherwise a thousand clients that each read a modest list would take it all.
//
// # Large answers (answer_slot.go)
//
// A refusal traps a client whose answer never fits, and which asks for the same again. So the budget has a slot beside it,
// for one answer at a time. A call may wait for that, because its holder needs nothing of the budget. The slot grows as
// far as the machine has memory, so only an answer that the node cannot hold or send is refused.
// A holder whose client stops reading is given up if others wait.
//
// # Responses of streams (send_queue.go, receiver.go)
//
// A refusal would end a stream whose client has done nothing wrong. So its response waits. That is safe, because it
// asks for all its memory at once. These responses leave half of the budget to other calls. While one waits, or an
// answer waits for the slot, the streams whose clients have stopped reading are given up.
//
// # Evicting (evicting_budget.go, admit_watch.go, refetch.go)
//
// A watch takes some memory without any events, its idle bytes. An EvictingBudget refuses a new watch whose idle bytes
// do not fit, or whose connection would leave too little to the others. A connection with few watches may overdraw, and
// at last displaces the one that holds the most. Events always have room beside the idle bytes.
//
// Refusing fails for events. An event has arrived before it can be counted, and a refusal would hit whoever asks next,
// not the client that does not read. So the budget grants first, and then makes room: it ends the largest call of the
// connection that holds the most events. A Queue keeps its items in such a reservation.
//
// That is the last resort, because the largest call may be read, too. A watch can read its events again, so it drops
// those for which it has no room, and a few watches at a time refetch theirs. Meanwhile the calls whose clients have
// stopped reading are evicted, if other calls wait. These rules count only events, so idle watches do not trigger them.
//
// # Waiting (scan_slots.go, pacer.go)
//
// Memory does not bound time. A shard cannot tell a node's clients apart, so one with 1,000 ranges under way would put
// 1,000 pages before every range of another client.
// A scan therefore reserves one of its connection's slots, and waits if none is free.
// A slot expires, because a scan that waits for a shard without a majority must not stop the others.
// Reads that are known to be large also wait for the node's Pacer, which leaves other calls the CPU that they need.
//
// # Overload (window.go, target.go, paced_calls.go, shed.go)
//
// A call for keys takes a Place in the budget's window (package overload) before its request is decoded. That makes it
// wait only during congestion. It is rejected when too little of its time is left, so that its caller learns that it
// has had no effect. Waiting calls leave a quarter of the budget to those that run. A call that needs a Pacer gives
// up its place for one in that pacer's window.
package admission
