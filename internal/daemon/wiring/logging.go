package wiring

import (
	"errors"
	"fmt"
	"strings"

	"go.uber.org/zap"
)

// raftLogger passes the messages of the raft library to our log. Information is logged at debug
// level. Panic and Fatal both panic, which the node turns into a failure of the member.
type raftLogger struct{ *zap.SugaredLogger }

func (l raftLogger) Warning(v ...any)                 { l.Warn(v...) }
func (l raftLogger) Warningf(format string, v ...any) { l.Warnf(format, v...) }
func (l raftLogger) Fatal(v ...any)                   { l.Panic(v...) }
func (l raftLogger) Fatalf(format string, v ...any)   { l.Panicf(format, v...) }
func (l raftLogger) Info(v ...any)                    { l.SugaredLogger.Debug(v...) }
func (l raftLogger) Infof(format string, v ...any)    { l.SugaredLogger.Debugf(format, v...) }

var errRolledBack = errors.New("this member's log lacks entries that it has acknowledged, so its disk was rolled " +
	"back, or an old copy of its data directory was put back: bring the latest data back")

// Panicf gives a cause to the panic with which raft finds that the log lacks entries that the member has acknowledged.
func (l raftLogger) Panicf(format string, v ...any) {
	if strings.HasPrefix(format, "tocommit(") {
		panic(fmt.Errorf("%w; raft says: %s", errRolledBack, fmt.Sprintf(format, v...)))
	}
	l.SugaredLogger.Panicf(format, v...)
}
