package connect

import (
	"strings"
	"sync"

	"go.uber.org/zap/zapcore"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/cluster/health"
)

// LastError is a zapcore.Core that keeps only the last error of the client library. The library logs why it cannot
// reach a member, but does not include that in the returned error.
type LastError struct {
	mu   sync.Mutex
	last string
}

// Text returns the reason without the prefixes of the error's layers, or "" if there was no error.
func (l *LastError) Text() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	text := l.last
	for _, layer := range []string{"desc = ", "latest balancer error: ", "connection error: ", "transport: ", "Error while dialing: "} {
		if _, after, ok := strings.Cut(text, layer); ok {
			text = strings.TrimPrefix(after, "desc = ")
		}
		text = strings.Trim(text, `"`)
	}
	return text
}

// Enabled accepts warnings and errors.
func (l *LastError) Enabled(level zapcore.Level) bool { return level >= zapcore.WarnLevel }

// With ignores the fields.
func (l *LastError) With([]zapcore.Field) zapcore.Core { return l }

// Check adds l to an entry that it accepts.
func (l *LastError) Check(e zapcore.Entry, ce *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if l.Enabled(e.Level) {
		return ce.AddCore(e, l)
	}
	return ce
}

// Write keeps the error of an entry.
func (l *LastError) Write(_ zapcore.Entry, fields []zapcore.Field) error {
	for _, f := range fields {
		if err, ok := f.Interface.(error); ok && f.Key == "error" {
			l.mu.Lock()
			if !health.IsRefusal(l.last) || status.Code(err) != codes.DeadlineExceeded { // the deadline ends a series of refusals
				l.last = err.Error()
			}
			l.mu.Unlock()
		}
	}
	return nil
}

// Sync does nothing.
func (l *LastError) Sync() error { return nil }
