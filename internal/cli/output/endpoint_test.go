package output

import "testing"

func TestPercentFree(t *testing.T) {
	for _, c := range []struct{ size, used, want int64 }{{0, 0, 0}, {20480, 16384, 20}, {100, 100, 0}, {1000, 999, 1}, {1000, 0, 100}} {
		if got := percentFree(c.size, c.used); got != c.want {
			t.Errorf("of %d bytes with %d used %d%% are free, want %d%%", c.size, c.used, got, c.want)
		}
	}
}
