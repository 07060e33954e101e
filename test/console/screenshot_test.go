package console

import (
	"bytes"
	"cmp"
	"image"
	"image/color"
	"image/draw"
	"image/png"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/kiloraft/kiloraft/test/internal/localcluster"
)

// TestScreenshot loads a demo for two minutes, and makes the manual's picture of its heat map.
func TestScreenshot(t *testing.T) {
	if *picture == "" {
		t.Skip("`make screenshot` runs it on a demo")
	}
	s := &suite{browser: startBrowser(t), cluster: newCluster(t)}
	for address := range strings.SplitSeq(os.Getenv("KILORAFT_ENDPOINTS"), ",") {
		s.Nodes = append(s.Nodes, &node{Node: localcluster.Node{Address: address}})
	}
	s.fill(t)
	s.startLoad(t, 8)
	for _, command := range []string{"shard split --at catalog/00100", "shard scatter --key carts/", "shard split --at orders/00250", "shard merge --at reports/"} {
		time.Sleep(24 * time.Second)
		s.run(t, strings.Fields(command)...)
	}
	time.Sleep(24 * time.Second)

	b := s.openTab(t, look{"dark", "dark", 1280, 760})
	b.open(s.console() + "#/heatmap")
	b.await(`document.querySelector('.heat-plot canvas')?.checkVisibility()`)
	b.awaitFrames()
	full, err := png.Decode(bytes.NewReader(run(b, chromedp.CaptureScreenshot())))
	if err != nil {
		t.Fatal(err)
	}
	var small bytes.Buffer
	if err := (&png.Encoder{CompressionLevel: png.BestCompression}).Encode(&small, withPalette(full)); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(*picture, small.Bytes(), 0o644); err != nil {
		t.Fatal(err)
	}
	t.Logf("%s has %d KiB", *picture, small.Len()>>10)
}

// withPalette returns a picture in 256 colours: the most frequent ones that can be told apart.
func withPalette(full image.Image) *image.Paletted {
	counts := map[color.RGBA]int{}
	for y := range full.Bounds().Dy() {
		for x := range full.Bounds().Dx() {
			counts[color.RGBAModel.Convert(full.At(x, y)).(color.RGBA)]++
		}
	}
	var palette color.Palette
	taken := map[color.RGBA]bool{}
	for _, c := range slices.SortedFunc(maps.Keys(counts), func(a, b color.RGBA) int { return cmp.Compare(counts[b], counts[a]) }) {
		if similar := (color.RGBA{R: c.R / 8, G: c.G / 8, B: c.B / 8}); !taken[similar] && len(palette) < 256 {
			taken[similar], palette = true, append(palette, c)
		}
	}
	small := image.NewPaletted(full.Bounds(), palette)
	draw.Draw(small, small.Bounds(), full, image.Point{}, draw.Src)
	return small
}
