package keyfile

import (
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"runtime/metrics"
)

// defaultMemoryLimit is enough for a million keys, and keeps the process below 1 GB.
const defaultMemoryLimit = 700 << 20

// LimitMemory gives the process a memory limit, unless the user has set one.
func LimitMemory() {
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(defaultMemoryLimit)
	}
}

// boundedReader is the input of a parser, and stops it before the memory limit is reached. A parser needs 170 bytes for
// each name and value, however short, and their number is not known before the text is parsed.
type boundedReader struct {
	text io.Reader
	err  error
}

// Read implements io.Reader.
func (r *boundedReader) Read(p []byte) (int, error) {
	if r.err == nil {
		r.err = checkMemory()
	}
	if r.err != nil {
		return 0, r.err
	}
	return r.text.Read(p[:min(len(p), 64<<10)])
}

// checkMemory fails if less than a quarter of the memory limit is left for the steps after parsing.
func checkMemory() error {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/gomemlimit:bytes"}}
	metrics.Read(samples)
	if live, limit := samples[0].Value.Uint64(), samples[1].Value.Uint64(); live > limit/4*3 {
		return fmt.Errorf("it has too many keys for %d MiB of memory: split it, or allow more, "+
			"for example with GOMEMLIMIT=%dMiB", limit>>20, limit>>20*4)
	}
	return nil
}
