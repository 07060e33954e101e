package standby

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	pb "github.com/kiloraft/kiloraft/api/standbypb"
	"github.com/kiloraft/kiloraft/shard"
)

// collector cuts events into pieces. It fills one while the one before is written, and then lets the watch wait.
type collector struct {
	events  chan events
	answers chan *pb.Checkpoint // of session.ask
	pieces  chan piece

	next      piece
	newest    shard.Revision   // of a row
	reached   *pb.Checkpoint   // all rows up to it have arrived
	sent      *pb.Checkpoint   // the seal of the last piece
	questions []*pb.Checkpoint // above reached, in order
}

func newCollector(position *pb.Checkpoint) *collector {
	return &collector{events: make(chan events), answers: make(chan *pb.Checkpoint), pieces: make(chan piece),
		reached: proto.CloneOf(position), sent: position}
}

func (c *collector) run(ctx context.Context) error {
	defer close(c.pieces)
	ticker := time.NewTicker(pieceInterval)
	defer ticker.Stop()
	for heard := time.Now(); ; {
		select {
		case e := <-c.events:
			if err := c.add(ctx, e); err != nil {
				return err
			}
			heard = time.Now()
		case answer := <-c.answers:
			if len(c.questions) == 0 {
				heard = time.Now()
			}
			c.questions = append(c.questions[:min(len(c.questions), questionsMax)], answer)
			c.reach(0)
		case <-ticker.C:
			if len(c.questions) > 0 && time.Since(heard) > watchSilenceMax {
				return fmt.Errorf("the watch on the source stalled after revision %d", c.reached.Revision)
			}
			c.offer()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (c *collector) reach(revision shard.Revision) {
	c.reached.Revision = max(c.reached.Revision, uint64(revision))
	for len(c.questions) > 0 && c.questions[0].Revision <= c.reached.Revision {
		c.reached.Time, c.questions = c.questions[0].Time, c.questions[1:]
	}
}

// isWhole reports whether the rows so far end with a whole revision.
func (c *collector) isWhole() bool { return uint64(c.newest) <= c.reached.Revision }

func (c *collector) cut() piece {
	p := c.next
	if c.isWhole() {
		p.seal = proto.CloneOf(c.reached)
	}
	return p
}

// add seals as soon as it can after a piece without a seal. Otherwise all pieces might end within revisions.
func (c *collector) add(ctx context.Context, e events) error {
	for _, row := range e.rows {
		c.reach(row.Revision - 1)
		if c.next.isFull() || (c.sent == nil && c.isWhole()) {
			p := c.cut()
			if err := send(ctx, c.pieces, p); err != nil {
				return err
			}
			c.next, c.sent = piece{}, p.seal
		}
		c.next.add(row)
		c.newest, c.reached.Witness = row.Revision, row.Key[1:]
	}
	c.reach(e.complete)
	return nil
}

// offer sends what is new, unless the last piece is still being written.
func (c *collector) offer() {
	if !c.isWhole() || proto.Equal(c.reached, c.sent) {
		return
	}
	p := c.cut()
	select {
	case c.pieces <- p:
		c.next, c.sent = piece{}, p.seal
	default:
	}
}
