package doctor_test

import (
	"context"
	"io"

	"holdfast/internal/config"
	"holdfast/internal/daemon"
	"holdfast/internal/daemon/wiring"
	"holdfast/internal/feature/diagnose/doctor"
)

func init() {
	doctor.StartMember = func(ctx context.Context, c config.Config) (io.Closer, error) {
		return daemon.Start(ctx, c, daemon.Options{Sizes: wiring.Sizes{SegmentBytes: 2 << 20}}) // tests copy the directory often
	}
}
