package console

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	pb "github.com/kiloraft/kiloraft/api/kiloraftpb"
)

func (s *suite) heatMap(t *testing.T) {
	t.Run("Mouse", s.clickLeadsToAShard)
	t.Run("Zoom", s.labelsZoomToAPrefix)
	for name, test := range map[string]func(*tab){"Keyboard": arrowKeysWalkTheMap, "Touch": secondTapOpensTheShard, "Labels": labelsTellRowsApart} {
		t.Run(name, func(t *testing.T) {
			b := s.openPrepared(t)
			b.prepare("HeatMap", kubernetesMap())
			test(b)
		})
	}
}

// plotPoint returns the place in the window at fractions of the map's width and height.
func (b *tab) plotPoint(across, down float64) (x, y float64) {
	b.t.Helper()
	b.await(`document.querySelector('.heat-plot canvas')?.checkVisibility()`)
	box := evaluate[[]float64](b, `(plot => (plot.scrollIntoView({block: 'end'}), (box => [box.x, box.y, box.width, box.height])(plot.getBoundingClientRect())))(document.querySelector('.heat-plot'))`)
	return box[0] + across*box[2], box[1] + down*box[3]
}

func (s *suite) clickLeadsToAShard(t *testing.T) {
	b := s.openTab(t, desktop)
	b.open(s.console() + "#/heatmap")
	run(b, chromedp.MouseClickXY(b.plotPoint(0.8, 0.5)))
	b.await(`location.hash.startsWith('#/shards/') && /^Shard \d+/.test(document.querySelector('main h1')?.textContent)`)
	b.awaitText("Hot keys")
}

func (s *suite) labelsZoomToAPrefix(t *testing.T) {
	const labels = `[...document.querySelectorAll('.heat-label')].map((label) => label.textContent)`
	b := s.openTab(t, desktop)
	b.open(s.console() + "#/heatmap?show=writes")
	b.await(`document.querySelector('.heat-label[title="Show only events/"]')`)
	b.tabTo(`.heat-label[title="Show only events/"]`)
	run(b, chromedp.KeyEvent(kb.Enter))
	b.awaitText("Keys that begin with events/")
	b.await(`location.hash === '#/heatmap?show=writes&prefix=events/' && ` + labels + `.length > 2 && ` + labels + `.every((text) => text.startsWith('events/'))`)
	b.expectTexts(".heat-shards a", "shard "+s.shardOf(t, "events/"))
	b.click("Show all keys")
	b.await(labels + `.includes('carts/')`)

	for _, c := range []struct{ typed, says string }{
		{"nothing/", "No writes in this period"},
		{`a\b`, "A backslash is written"},
		{strings.Repeat("k", 128), "first 127 bytes"},
		{strings.Repeat(`\xff`, 127), "No writes in this period"},
	} {
		evaluate[bool](b, `(field => (field.value = %s, field.focus(), true))(document.querySelector('.heat-prefix input'))`, c.typed)
		run(b, chromedp.KeyEvent(kb.Enter))
		b.awaitText(c.says)
	}
}

const scheduler = "/registry/leases/kube-system/kube-scheduler"

// kubernetesMap has 10 steps, and three shards. The second has the hottest key, in a thin row between two prefixes.
func kubernetesMap() *pb.HeatMapResponse {
	m := &pb.HeatMapResponse{Timeline: &pb.Timeline{StartUnix: 1e9, StepSeconds: 2, Steps: 10, MissingNodes: make([]uint32, 10)}}
	add := func(shard uint64, prefix string, rows int, rate float32) {
		for i := range rows {
			row := &pb.HeatRow{Start: fmt.Appendf(nil, "%s%02d", prefix, i), Prefix: []byte(prefix), Shard: shard, Shards: 1}
			for step := range 10 {
				row.WritesPerSecond = append(row.WritesPerSecond, rate*float32(step+1))
			}
			m.Rows = append(m.Rows, row)
		}
	}
	add(2, "/registry/events/kube-system/", 40, 1)
	add(3, "/registry/leases/kube-node-lease/", 4, 2)
	add(3, "/registry/leases/kube-system/", 4, 2)
	hot := m.Rows[44]
	hot.HotKey, hot.WritesPerSecond[9] = []byte(scheduler), 900
	add(4, "/registry/pods/kube-system/", 60, 1)
	return m
}

func arrowKeysWalkTheMap(b *tab) {
	b.visit("heatmap")
	b.tabTo(".heat-plot")
	for _, step := range []struct{ key, says string }{
		{kb.ArrowDown, "900/s writes"}, // the first key goes to the hottest cell of the last step
		{kb.ArrowLeft, "18/s writes"},
		{kb.Home, "2/s writes"},
		{kb.ArrowLeft, "2/s writes"},
		{kb.ArrowUp, "kube-node-lease/03"},
		{kb.PageUp, "events/kube-system/33"},
		{kb.End, "10/s writes"},
	} {
		run(b, chromedp.KeyEvent(step.key))
		b.await(`['.heat-tooltip', '#announcer'].every((selector) => document.querySelector(selector).innerText.includes(%s))`, step.says)
	}
	b.inspect("heatmap-cursor")

	// The cursor stays with its keys when the rows change.
	changed := kubernetesMap()
	changed.Rows = changed.Rows[5:]
	changed.Rows[28].WritesPerSecond[9] = 77
	b.prepare("HeatMap", changed)
	b.awaitText("77/s writes")

	run(b, chromedp.KeyEvent(kb.Escape))
	b.await(`document.querySelector('.heat-tooltip').hidden`)
	run(b, chromedp.KeyEvent(kb.ArrowDown+kb.Enter))
	b.await(`location.hash === '#/shards/3'`)
}

func (b *tab) tap(x, y float64) {
	b.t.Helper()
	for _, touch := range []input.DispatchTouchEventParams{
		{Type: "touchStart", TouchPoints: []*input.TouchPoint{{X: x, Y: y}}},
		{Type: "touchEnd", TouchPoints: []*input.TouchPoint{}},
	} {
		if _, err := chromedp.Call(b.ctx, input.DispatchTouchEvent, touch); err != nil {
			b.t.Fatal(err)
		}
	}
}

func secondTapOpensTheShard(b *tab) {
	b.setLook(phone)
	if _, err := chromedp.Call(b.ctx, emulation.SetTouchEmulationEnabled, emulation.SetTouchEmulationEnabledParams{Enabled: true}); err != nil {
		b.t.Fatal(err)
	}
	b.visit("heatmap")
	b.tap(b.plotPoint(0.15, 0.2))
	b.awaitText("Tap again for shard 2")
	b.await(`(box => box.left >= 0 && box.right <= innerWidth)(document.querySelector('.heat-tooltip').getBoundingClientRect())`)
	x, y := b.plotPoint(0.85, 0.8) // elsewhere: it only moves the cursor
	b.tap(x, y)
	b.awaitText("Tap again for shard 4")
	b.tap(x+3, y-5)
	b.await(`location.hash === '#/shards/4'`)
}

func labelsTellRowsApart(b *tab) {
	b.visit("heatmap")
	b.await(`document.querySelector('.heat-label.hot')?.textContent.endsWith('kube-scheduler')`)
	b.expectTexts("[aria-label='Busiest keys'] td:first-child", "under /registry/pods/kube-system/", "under /registry/events/kube-system/",
		"around "+scheduler, "under /registry/leases/kube-node-lease/", "others under /registry/leases/kube-system/")
	b.inspectBoth("heatmap-kubernetes")
	b.setLook(phone)
	b.await(`['events', 'pods'].every((name) => [...document.querySelectorAll('.heat-label.prefix')].some((label) => label.textContent.startsWith('…' + name)))`)
}
