package server

import (
	"math"
	"testing"
	"time"

	"holdfast/internal/config"
)

// 0 for the interval or the timeout disables the pings.
func TestKeepAliveOff(t *testing.T) {
	const never time.Duration = math.MaxInt64
	for _, c := range []struct{ interval, timeout, want time.Duration }{
		{time.Hour, time.Second, time.Hour}, {0, time.Second, never}, {time.Hour, 0, never}, {0, 0, never},
	} {
		o := Options{Settings: config.Config{GRPCKeepAliveInterval: c.interval, GRPCKeepAliveTimeout: c.timeout}}
		if o.setDefaults(); o.Settings.GRPCKeepAliveInterval != c.want {
			t.Errorf("interval %v and timeout %v: pings after %v, want %v", c.interval, c.timeout, o.Settings.GRPCKeepAliveInterval, c.want)
		}
	}
}

// A limit that a program has left at 0 has its default, and one that it has set stays.
func TestZeroSettings(t *testing.T) {
	o, defaults := Options{Settings: config.Config{MaxTxnOps: 7}}, config.Default("holdfast")
	o.setDefaults()
	for _, name := range []string{"max-request-bytes", "max-pending-bytes", "max-concurrent-streams", "max-handshakes", "max-streams", "max-websockets",
		"bcrypt-cost", "election-timeout", "view-max-age", "watch-progress-notify-interval", "warning-unary-request-duration"} {
		if got, want := o.Settings.Value(name), defaults.Value(name); got != want || got == "" {
			t.Errorf("--%s is %q, want %q", name, got, want)
		}
	}
	if o.Settings.MaxTxnOps != 7 {
		t.Errorf("%d operations", o.Settings.MaxTxnOps)
	}
}
