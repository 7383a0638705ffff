package hardware

import (
	"bytes"
	"io"
	"time"
)

// CopyLate is one direction of a relay. It writes what it reads after a delay, in order (H4). Meanwhile it reads on, so
// the delay does not limit the throughput. When one side ends, it closes the other. It returns after the last write.
func CopyLate(to io.WriteCloser, from io.ReadCloser, delay Latency) {
	type piece struct {
		due  time.Time
		data []byte
	}
	pieces := make(chan piece, 256)
	go func() {
		defer close(pieces)
		buffer := make([]byte, 256<<10)
		for {
			n, err := from.Read(buffer)
			if n > 0 {
				pieces <- piece{time.Now().Add(delay.Draw(nil)), bytes.Clone(buffer[:n])}
			}
			if err != nil {
				return
			}
		}
	}()
	defer to.Close()
	for p := range pieces {
		SleepUntil(p.due)
		if _, err := to.Write(p.data); err != nil {
			from.Close()
		}
	}
}
