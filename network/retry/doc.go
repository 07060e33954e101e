// Package retry has the pauses between attempts, and the errors that end them.
//
//	err := retry.Do(ctx, retry.Backoff{Min: 20 * time.Millisecond, Max: time.Second}, func() (again bool, err error) {
//		err = send(ctx)
//		return err != nil && !retry.IsFinal(err), err
//	})
//
// Do and Sleep block. A step uses only Backoff and Jitter, with a timer and a random number of its environment.
//
// A node extends its timeouts by the RoundTrip that it has measured. Those that must outlast a failover also grow with
// its ElectionTimeout.
package retry
