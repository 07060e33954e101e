package admission

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestGreedyConnectionsLeaveMemoryForOthers(t *testing.T) {
	const budgetBytesMin = 256 << 20
	b := NewBudget(budgetBytesMin)
	for i := range 20 {
		connection, disconnect := context.WithCancel(t.Context())
		defer disconnect()
		r := b.Connection(connection).NewReservation()
		for r.Reserve(modestBytes) == nil {
		}
		if want := max(budgetBytesMin>>(i+1), modestBytes); r.bytes != want {
			t.Errorf("connection %d got %d bytes, want %d", i, r.bytes, want)
		}
	}
	for range 100 {
		_ = (&Reservation{connection: &Connection{budget: b}}).Reserve(modestBytes)
	}
	if bytes, _ := b.Usage(); bytes != budgetBytesMin+overdraftBytes {
		t.Errorf("%d bytes are held", bytes)
	}
}

func TestScansOfAConnectionTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewBudget(0).Connection(t.Context())
		began := time.Now()
		for i := range 2 * scanSlots {
			if release, _ := c.ReserveScanSlot(t.Context(), NoPacer); i < scanSlots {
				release()
			}
		}
		if time.Since(began) != 0 {
			t.Error("a scan has waited although slots were free")
		}
		if _, err := c.ReserveScanSlot(t.Context(), NoPacer); err != nil || time.Since(began) != scanSlotTime {
			t.Errorf("behind scans that hang: %v after %v", err, time.Since(began))
		}
	})
}
