// Package logqueue lets a program log without waiting for the reader of its log. A pipe to a container
// runtime or a log shipper that has stopped reading would otherwise stop every goroutine that logs.
//
//	Q1  Write never waits for the output. A line that does not fit into the queue is dropped.
//	Q2  Lines reach the output whole and in order.
//	Q3  Dropped lines are counted, and reported in the log when the output accepts lines again.
//
// Use: New for each output, and Sync before the process ends.
package logqueue

import (
	"bytes"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

const (
	maxBytes = 4 << 20     // of the lines that wait for one output
	syncWait = time.Second // how long Sync waits for them
)

var dropped atomic.Uint64

// Dropped returns how many lines all queues of the process have dropped.
func Dropped() uint64 { return dropped.Load() }

// Queue is a zapcore.WriteSyncer in front of one output. It has a goroutine only while lines wait.
type Queue struct {
	output  io.Writer
	encoder zapcore.Encoder
	mu      struct {
		sync.Mutex
		lines      [][]byte
		bytes      int           // of lines, and of the line that is being written
		unreported int           // dropped lines that the log has not reported yet
		drained    chan struct{} // closed when the goroutine ends; nil if none runs
		progress   time.Time     // when the goroutine started, or last finished a write
	}
}

// New returns a queue for output. encoder encodes the reports of dropped lines.
func New(output io.Writer, encoder zapcore.Encoder) *Queue {
	return &Queue{output: output, encoder: encoder}
}

// NewProduction is zap.NewProduction with a level, and a queue in front of the standard error.
func NewProduction(level zapcore.Level) *zap.Logger {
	encoder := EncoderFor("stderr", zapcore.NewJSONEncoder(zap.NewProductionEncoderConfig()))
	core := zapcore.NewCore(encoder, New(os.Stderr, encoder), level)
	return zap.New(zapcore.NewSamplerWithOptions(core, time.Second, 100, 100), zap.AddCaller(), zap.AddStacktrace(zap.ErrorLevel))
}

// Write queues a copy of line, or drops it. It never fails. An empty queue takes a line of any size.
func (q *Queue) Write(line []byte) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.mu.bytes > 0 && q.mu.bytes+len(line) > maxBytes {
		q.drop()
		return len(line), nil
	}
	q.mu.lines = append(q.mu.lines, bytes.Clone(line))
	q.mu.bytes += len(line)
	if q.mu.drained == nil {
		q.mu.drained, q.mu.progress = make(chan struct{}), time.Now()
		go q.run()
	}
	return len(line), nil
}

// drop counts a line. The caller holds mu.
func (q *Queue) drop() {
	q.mu.unreported++
	dropped.Add(1)
}

// run writes the queued lines until none waits. A line that the output refuses counts as dropped. Once the queue is
// empty, it adds a line that says how many were dropped.
func (q *Queue) run() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.mu.lines) > 0 {
		line := q.mu.lines[0]
		q.mu.lines[0], q.mu.lines = nil, q.mu.lines[1:]
		if !q.write(line) {
			q.drop()
		} else if n := q.mu.unreported; n > 0 && len(q.mu.lines) == 0 && q.write(q.report(n)) {
			q.mu.unreported -= n
		}
		q.mu.bytes -= len(line)
	}
	close(q.mu.drained)
	q.mu.lines, q.mu.drained = nil, nil
}

// write reports whether the output took line. The caller holds mu, which write releases meanwhile.
func (q *Queue) write(line []byte) bool {
	q.mu.Unlock()
	_, err := q.output.Write(line)
	q.mu.Lock()
	q.mu.progress = time.Now()
	return err == nil
}

// report returns the line that reports n dropped lines.
func (q *Queue) report(n int) []byte {
	entry := zapcore.Entry{Level: zap.WarnLevel, Time: time.Now(), Message: "dropped log lines, because the log's reader or disk did not take them"}
	line, err := q.encoder.EncodeEntry(entry, []zap.Field{zap.Int("lines", n)})
	if err != nil {
		return nil
	}
	return line.Bytes()
}

// Sync waits until the queue is empty, but no longer than a second after the output last took a line. So
// several stalled outputs delay an exit by one second together.
func (q *Queue) Sync() error {
	q.mu.Lock()
	drained, left := q.mu.drained, syncWait-time.Since(q.mu.progress)
	q.mu.Unlock()
	if drained == nil {
		return nil
	}
	select {
	case <-drained:
		return nil
	case <-time.After(left):
		return os.ErrDeadlineExceeded
	}
}
