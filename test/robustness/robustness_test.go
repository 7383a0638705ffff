package robustness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"

	"holdfast/internal/testkit/launch"
)

// A load is a kind of traffic at some rate.
type load struct {
	name    string
	traffic traffic.Traffic
	rate    traffic.KeyValue
}

// loads are those of etcd's own scenarios.
var loads = []load{
	{"etcd-leases", traffic.EtcdPutDeleteLease, traffic.KeyValueMedium},
	{"kubernetes", traffic.Kubernetes, traffic.KeyValueMedium},
	{"etcd-high", traffic.EtcdPut, traffic.KeyValueHigh},
	{"kubernetes-high", traffic.Kubernetes, traffic.KeyValueHigh},
}

// writesAround is the least number of revisions before a fault, and after it. It replaces the
// checker's least rate of requests, which a busy machine does not reach.
const writesAround = 100

// TestScenarios runs ROBUSTNESS_SCENARIOS clusters, each with one load and one fault. The checker
// must accept what the clients have seen. The scenarios go through all pairs of load and fault.
func TestScenarios(t *testing.T) {
	scenarios, err := strconv.Atoi(cmp.Or(os.Getenv("ROBUSTNESS_SCENARIOS"), "200"))
	if err != nil || scenarios < 1 {
		t.Fatal("ROBUSTNESS_SCENARIOS must be a positive number")
	}
	for i := range scenarios {
		f, l := faults[i%len(faults)], loads[(i%len(faults)+i/len(faults))%len(loads)]
		t.Run(fmt.Sprintf("%d-%s-%s", i+1, f.name, l.name), func(t *testing.T) {
			t.Parallel()
			h := record(t, l, f)
			t.Logf("%d requests in the log, %d events, %d reads of old revisions", len(h.log), h.events(), len(h.oldReads()))
			check(t, h.validate(zaptest.NewLogger(t, zaptest.Level(zap.WarnLevel))))
		})
	}
}

// TestPlantedFaults shows that the checks that need the log take place: each fault that is planted
// in a right history is found.
func TestPlantedFaults(t *testing.T) {
	h := record(t, loads[0], faults[0])
	check(t, h.validate(zap.NewNop()))
	finds := func(planted *history, want string) {
		t.Helper()
		if err := planted.validate(zap.NewNop()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the result is %v, want an error with %q", err, want)
		}
	}
	finds(&history{config: h.config, clients: h.clients}, "skipped")

	// The last client watches all keys from the beginning. Its second response with events loses one.
	var responses []*model.WatchResponse
	for _, watch := range h.clients[len(h.clients)-1].Watch {
		for i := range watch.Responses {
			if len(watch.Responses[i].Events) > 0 {
				responses = append(responses, &watch.Responses[i])
			}
		}
	}
	events := responses[1].Events
	responses[1].Events = events[1:]
	finds(h, "broke Reliable")
	responses[1].Events = events

	// The check of linearizability does not look into a read of an old revision.
	h.oldReads()[0].Count++
	finds(h, "serializable: Failure")
}

// A history is all that the checker gets.
type history struct {
	config  validate.Config
	clients []report.ClientReport
	log     []model.EtcdRequest
}

// record runs a load on a new cluster, with a fault in the middle.
func record(t *testing.T, l load, f fault) *history {
	causes, err := launch.FaultsNamed(f.cause)
	check(t, err)
	c := startCluster(t, causes[0])
	h := &history{config: validate.Config{ExpectRevisionUnique: l.traffic.ExpectUniqueRevision()}}
	h.clients = c.runTraffic(l, func() {
		c.awaitWrites(writesAround, c.Members...)
		c.suffer(causes[0], f.meanwhile)
		c.awaitWrites(writesAround, c.Members...)
	})
	t.Cleanup(func() {
		if t.Failed() {
			saved, err := report.NewTestReport(zap.NewNop(), filepath.Join(c.dir, "clients"), nil, nil)
			check(t, err)
			saved.SetClientReports(h.clients)
			check(t, saved.SaveEtcdData())
		}
	})
	c.awaitWrites(0, c.Members...)
	check(t, client.CheckEndOfTestHashKV(t.Context(), c.forChecker))
	h.log = persistedRequests(t, filepath.Join(c.dir, "as-etcd"), c.stopAndReadLog())
	return h
}

// runTraffic runs the checker's clients until during returns. One more client at each member
// watches all keys. The reports of those come last.
func (c *cluster) runTraffic(l load, during func()) []report.ClientReport {
	t, began, ids := c.t, time.Now(), identity.NewIDProvider()
	users, watchers := client.NewSet(ids, began), client.NewSet(ids, began)
	defer users.Close()
	defer watchers.Close()
	// The checker's clients have no time limit, and its watchers ignore the end of their context.
	defer time.AfterFunc(5*patience, func() { panic("the traffic does not end; see " + c.dir) }).Stop()

	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	over, lastRevision := make(chan report.FailpointInjection, 1), make(chan int64, 1)
	running.Go(func() {
		defer close(lastRevision)
		l.rate.MinimalQPS = 0
		profile := traffic.Profile{KeyValue: &l.rate, Watch: &traffic.WatchDefault, Compaction: &traffic.CompactionDefault}
		reports := traffic.SimulateTraffic(ctx, t, zap.NewNop(), c.forChecker, profile, l.traffic, over, users)
		lastRevision <- report.OperationsMaxRevision(reports)
	})
	running.Go(func() {
		err := client.CollectClusterWatchEvents(ctx, client.CollectClusterWatchEventsParam{
			Lg: zap.NewNop(), Endpoints: c.forChecker.EndpointsGRPC(),
			MaxRevisionChan: lastRevision, ClientSet: watchers,
		})
		if err != nil {
			t.Error(err)
		}
	})
	during()
	over <- report.FailpointInjection{} // its times are only for statistics
	running.Wait()
	if t.Failed() {
		t.FailNow()
	}
	return slices.Concat(users.Reports(), watchers.Reports())
}

// validation lets one validation run at a time, because they share a variable for their time limit.
var validation sync.Mutex

// validate returns an error unless every check has taken place and has succeeded.
func (h *history) validate(logger *zap.Logger) error {
	validation.Lock()
	defer validation.Unlock()
	result := validate.ValidateAndReturnVisualize(logger, h.config, h.withoutLostWrites(), h.log, 5*time.Minute)
	if err := result.Error(); err != nil {
		return err
	}
	if result.Watch.Status != validate.Success || result.Serializable.Status != validate.Success {
		return fmt.Errorf("the checker has skipped watches or serializable reads, with %d requests in the log", len(h.log))
	}
	if h.events() == 0 {
		return errors.New("no watcher got an event")
	}
	return nil
}

// withoutLostWrites returns the clients' reports without the failed transactions whose puts are not in the log. The
// checker takes one for persisted if it also deletes a key that another has deleted. It then tries that transaction at
// every later point, and may not end in time. Without them the check is stricter: they must have had no effect.
func (h *history) withoutLostWrites() []report.ClientReport {
	puts := func(request model.EtcdRequest) (all []model.PutOptions) {
		if request.Type == model.Txn {
			for _, op := range request.Txn.AllOperations() {
				if op.Type == model.PutOperation {
					all = append(all, model.PutOptions{Key: op.Put.Key, Value: op.Put.Value})
				}
			}
		}
		return all
	}
	logged := map[model.PutOptions]bool{}
	for _, request := range h.log {
		for _, put := range puts(request) {
			logged[put] = true
		}
	}
	reports := slices.Clone(h.clients)
	for i := range reports {
		reports[i].KeyValue = slices.DeleteFunc(slices.Clone(reports[i].KeyValue), func(op porcupine.Operation) bool {
			lost := slices.ContainsFunc(puts(op.Input.(model.EtcdRequest)), func(put model.PutOptions) bool { return !logged[put] })
			return lost && len(h.log) > 0 && op.Output.(model.MaybeEtcdResponse).Error != ""
		})
	}
	return reports
}

func (h *history) events() (n int) {
	for _, c := range h.clients {
		n += c.WatchEventCount()
	}
	return n
}

// oldReads returns the answers to reads of a revision before the newest.
func (h *history) oldReads() (answers []*model.RangeResponse) {
	for _, c := range h.clients {
		for _, op := range c.KeyValue {
			request, response := op.Input.(model.EtcdRequest), op.Output.(model.MaybeEtcdResponse)
			if request.Type == model.Range && response.Range != nil && request.Range.Revision > 0 && request.Range.Revision < response.Revision {
				answers = append(answers, response.Range)
			}
		}
	}
	return answers
}
