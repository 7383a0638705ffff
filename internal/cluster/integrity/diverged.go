package integrity

import (
	"context"
	"errors"

	"go.uber.org/zap"
)

// A member has diverged if it has committed entries that a leader lacks (replica.R6). Its state differs from the
// cluster's, but is not wrong: it may be the only copy of acknowledged writes. So the member refuses clients as in a
// quarantine, but it takes part in no comparison, and nothing replaces its state. The operator chooses a history.

// ErrDiverged is the error of Repair at a member that has diverged.
var ErrDiverged = errors.New("this member has committed writes that the cluster's leader lacks, " +
	`and a repair would destroy them; "holdfast status" says what to do`)

// DivergenceFile keeps the proof of a divergence. Without it, a restarted member could accept a snapshot from a leader
// that has meanwhile truncated the contradicting entries. With the zero value a restart forgets the divergence.
type DivergenceFile struct {
	Proof string                   // from an earlier run; "" for none
	Keep  func(proof string) error // must be durable
}

// Diverged implements node.Checker. The member refuses clients at once. The node's loop must not wait for the disk, so
// recordDivergence writes the file.
func (g *Guard) Diverged(proof string) {
	g.divergence.Store(&proof)
	g.Metrics.diverged.Set(1)
	g.updateTrust()
	g.Logger.Error("this member has committed writes that the cluster's leader lacks, as after a return to older disk "+
		`copies: it refuses clients and keeps its data; "holdfast status" says what to do`, zap.String("cause", proof))
	close(g.diverged) // the replica reports at most one divergence, and none after that of an earlier run
}

// Divergence returns the proof that the member has diverged, or "" if it has not.
func (g *Guard) Divergence() string {
	if proof := g.divergence.Load(); proof != nil {
		return *proof
	}
	return ""
}

// recordDivergence waits for a divergence until ctx ends, and writes its proof to the disk.
func (g *Guard) recordDivergence(ctx context.Context) {
	select {
	case <-g.diverged:
	case <-ctx.Done():
	}
	file, proof := g.DivergenceFile, g.Divergence()
	if file.Keep == nil || proof == file.Proof {
		return
	}
	if err := file.Keep(proof); err != nil {
		g.Logger.Error("the divergence could not be saved to disk; copy the data directory before the next start",
			zap.Error(err))
	}
}
