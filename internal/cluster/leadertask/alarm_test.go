package leadertask

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
)

// alarming is a member that can have an alarm to raise.
type alarming struct {
	Node    // nil: the task needs no other methods
	noticed chan struct{}

	mu       sync.Mutex
	due      bool
	fail     error
	proposed []time.Time
}

// become sets whether an alarm is due and what proposing it ends with.
func (a *alarming) become(due bool, fail error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.due, a.fail = due, fail
}

func (a *alarming) proposals() []time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.proposed)
}

func (a *alarming) AlarmDue() (command.Command, bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return command.Command{Kind: command.KindAlarm}, a.due
}
func (a *alarming) AlarmCheckTriggered() <-chan struct{} { return a.noticed }

func (a *alarming) Propose(context.Context, command.Command) (machine.Reply, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.proposed = append(a.proposed, time.Now())
	a.due = a.fail != nil
	return machine.Reply{}, a.fail
}

// An alarm is proposed as soon as the member notices its cause. It is proposed once, and again if
// that has failed.
func TestAlarms(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		a := &alarming{noticed: make(chan struct{}, 1)}
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			tasksOf(a).KeepAlarms(ctx, a.AlarmCheckTriggered(), a)
		}()
		time.Sleep(10*interval + interval/2)
		if n := len(a.proposals()); n != 0 {
			t.Errorf("nothing is wrong, and %d proposals", n)
		}
		a.become(true, errors.New("no leader"))
		a.noticed <- struct{}{}
		began := time.Now()
		synctest.Wait()
		if p := a.proposals(); len(p) != 1 || p[0] != began {
			t.Errorf("noticed at %v, proposed at %v", began, p)
		}
		a.become(true, nil)
		time.Sleep(10 * interval)
		if n := len(a.proposals()); n != 2 {
			t.Errorf("%d proposals, of which one has failed", n)
		}
		cancel()
		<-ended
	})
}
