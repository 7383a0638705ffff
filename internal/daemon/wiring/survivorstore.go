package wiring

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/feature/recovery/takeover"
	"holdfast/internal/storage/store"
	"holdfast/internal/storage/wal"
)

// A recovery replaces every other copy with the survivor's store, so that store must be intact. The command reads all
// of it. The start reads it again, but only for a limited time, because clients wait.

// recheckTime leaves enough of the 15 s until the first write for the archive, the survey and the election.
const recheckTime = 3 * time.Second

// checkStore reads the files of the store until ctx ends. It begins with the one that was modified last. The store
// never modifies a finished file, so those that another program has written to since the plan come first.
func (m *Core) checkStore(ctx context.Context) error {
	tables, err := m.db.Tables()
	if err != nil {
		return err
	}
	modified := map[string]time.Time{}
	for _, table := range tables {
		if info, err := m.o.FS.Stat(table.Path); err == nil { // CheckTable judges a file that is gone or unreadable
			modified[table.Path] = info.ModTime()
		}
	}
	slices.SortStableFunc(tables, func(a, b store.TableFile) int { return modified[b.Path].Compare(modified[a.Path]) })
	return m.db.CheckEach(tables, ctx.Err)
}

// recheckStore is checkStore for the start that completes a plan.
func (m *Core) recheckStore() error {
	ctx, cancel := context.WithTimeout(context.Background(), recheckTime)
	defer cancel()
	err := m.checkStore(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		m.o.Logger.Info("checked only the newest files of the store again; \"holdfast recover\" has checked all",
			zap.Duration("time-limit", recheckTime))
		return nil
	}
	return err
}

// isDamage reports whether err is damage of the store or the log.
func isDamage(err error) bool {
	_, ofStore := errors.AsType[*store.Corruption](err)
	_, ofLog := errors.AsType[*wal.Corruption](err)
	return ofStore || ofLog
}

var errRecoveryStuck = errors.New("the recovery cannot be completed")

// refuseDamagedSurvivor returns the error that ends a start with a plan and damaged data.
func (m *Core) refuseDamagedSurvivor(damage error) error {
	// The remedies for a member that has lost its files need a quorum, so only the text of that error is kept.
	why := fmt.Errorf("%w (%s)", takeover.ErrDamaged, damage.Error())
	if m.recoveryWaits() {
		return m.cancelRecovery(why)
	}
	// The first step cannot be taken back. But the member has not run since, so nobody has given up data for it.
	return fmt.Errorf("%w in %s, because %w", errRecoveryStuck, m.config.DataDir, why)
}
