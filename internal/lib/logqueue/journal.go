package logqueue

import (
	"fmt"

	"github.com/coreos/go-systemd/v22/journal"
	"go.uber.org/zap/buffer"
	"go.uber.org/zap/zapcore"
)

// EncoderFor returns the encoder for an output, which is "stderr", "stdout" or a file. If systemd has connected the output
// to its journal, each line begins with its priority. The journal removes that prefix, and "journalctl -p" selects by it.
func EncoderFor(output string, encoder zapcore.Encoder) zapcore.Encoder {
	stderr, _ := journal.StderrIsJournalStream() // false after an error
	stdout, _ := journal.StdoutIsJournalStream()
	if output == "stderr" && stderr || output == "stdout" && stdout {
		return journalEncoder{encoder}
	}
	return encoder
}

var priorities = map[zapcore.Level]journal.Priority{
	zapcore.DebugLevel: journal.PriDebug,
	zapcore.InfoLevel:  journal.PriInfo,
	zapcore.WarnLevel:  journal.PriWarning,
	zapcore.ErrorLevel: journal.PriErr,
}

type journalEncoder struct{ zapcore.Encoder }

func (e journalEncoder) Clone() zapcore.Encoder { return journalEncoder{e.Encoder.Clone()} }

func (e journalEncoder) EncodeEntry(entry zapcore.Entry, fields []zapcore.Field) (*buffer.Buffer, error) {
	line, err := e.Encoder.EncodeEntry(entry, fields)
	if err != nil {
		return nil, err
	}
	text := line.String()
	line.Reset()
	fmt.Fprintf(line, "<%d>%s", priorities[min(entry.Level, zapcore.ErrorLevel)], text)
	return line, nil
}
