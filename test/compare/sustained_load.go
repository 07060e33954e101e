package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/kiloraft/kiloraft/internal/bench/kubernetes"
	"github.com/kiloraft/kiloraft/internal/words"
	"github.com/kiloraft/kiloraft/test/internal/subprocess"
)

const (
	// generatorCommand makes this program the generator of one store, which can be pinned to that store's CPUs:
	//
	//  1. It reads a sustainedLoad, writes the objects, and prints an empty generatorMessage.
	//  2. At the end of its input it runs the load, and prints a message with the result.
	generatorCommand = "sustain"

	// A run lasts twice the retention, so by default a period is a minute.
	sustainedPeriods = 20
	standingPodBytes = 1000
	// drainTimeout bounds the wait for the watches after the load.
	drainTimeout = 2 * time.Minute
)

// sustainedLoad is the task of a generator.
type sustainedLoad struct {
	System      string        `json:"system"`
	Endpoints   []string      `json:"endpoints"`
	Nodes       int           `json:"nodes"`
	PodsPerNode int           `json:"pods_per_node"`
	Retention   time.Duration `json:"retention"`
}

func (l sustainedLoad) config() *kubernetes.Config {
	k := kubernetes.DefaultConfig()
	k.Endpoints, k.Keep = l.Endpoints, true
	k.Nodes, k.PodsPerNode, k.StandingBytes = l.Nodes, l.PodsPerNode, standingPodBytes
	k.Duration, k.CompactInterval = 2*l.Retention, l.Retention/2
	k.Period = k.Duration / sustainedPeriods
	k.Warmup = min(k.Interval, k.Period)
	return &k
}

type generatorMessage struct {
	Result *kubernetes.Report
	Error  string
}

// runGenerator is the main function of generatorCommand.
func runGenerator(in io.Reader, out io.Writer) error {
	var l sustainedLoad
	if err := json.NewDecoder(in).Decode(&l); err != nil {
		return fmt.Errorf("reading the task: %w", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	timeout := time.AfterFunc(loadTimeout+times(l.Nodes*(1+l.PodsPerNode), fillKeyTimeout), cancel)
	k, messages := l.config(), json.NewEncoder(out)
	k.Ready = func() {
		timeout.Stop()
		_ = messages.Encode(generatorMessage{}) // the last message has the same error
		_, _ = io.Copy(io.Discard, in)
		timeout.Reset(k.Warmup + k.Duration + drainTimeout)
	}
	logged := 0
	k.Progress = func(p kubernetes.Progress) {
		for ; logged < len(p.Periods); logged++ {
			period := p.Periods[logged]
			logf("%-10s  %s nodes  %5.0f s  %5.0f writes/s  p99 %7.1f ms, of watch lag %7.1f ms", l.System, words.Count(l.Nodes),
				period.EndSeconds, float64(period.Ops)/k.Period.Seconds(), period.WriteP99Millis, period.LagP99Millis)
		}
	}
	result, err := kubernetes.Run(ctx, *k)
	last := generatorMessage{Result: result}
	if err != nil {
		last.Error = err.Error()
	}
	return messages.Encode(last)
}

// generator is a process of generatorCommand.
type generator struct {
	process  *subprocess.Process
	input    io.WriteCloser
	output   *os.File
	messages *json.Decoder
}

// startGenerator returns when the store has its objects.
func startGenerator(ctx context.Context, command []string, l sustainedLoad) (*generator, error) {
	output, printed, err := os.Pipe() // unlike StdoutPipe, it can be read after the process has ended
	if err != nil {
		return nil, err
	}
	g := &generator{output: output, messages: json.NewDecoder(output)}
	cmd := subprocess.Command(ctx, command[0], command[1:]...)
	cmd.Stdout, cmd.Stderr = printed, os.Stderr
	if g.input, err = cmd.StdinPipe(); err == nil {
		g.process, err = subprocess.Start(cmd, "")
	}
	_ = printed.Close() // the process has its own descriptor
	if err != nil {
		return nil, errors.Join(err, output.Close())
	}
	if err := errors.Join(json.NewEncoder(g.input).Encode(l), errorOf(g.result())); err != nil {
		g.close()
		return nil, err
	}
	return g, nil
}

func (g *generator) begin() { _ = g.input.Close() }

// result waits for the next message.
func (g *generator) result() (*kubernetes.Report, error) {
	var m generatorMessage
	if err := g.messages.Decode(&m); err != nil {
		return nil, fmt.Errorf("the generator has ended without a result: %w", err)
	}
	if m.Error != "" {
		return m.Result, errors.New(m.Error)
	}
	return m.Result, nil
}

func (g *generator) close() {
	g.process.Kill()
	_ = g.output.Close()
}
