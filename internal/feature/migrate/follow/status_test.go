package follow

import (
	"testing"
	"testing/synctest"
	"time"
)

// A source that does not answer shows in the status long before the question times out.
func TestSilentSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f Follower
		f.recordQuestion()
		for _, want := range []string{"", "the source has not answered for 4s"} {
			if time.Sleep(2 * time.Second); f.Status().Error != want {
				t.Errorf("the error is %q, want %q", f.Status().Error, want)
			}
		}
	})
}
