package month

import (
	"crypto/sha256"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"holdfast/internal/testkit/ledger"
)

const (
	ledgerPrefix = "/data/"               // of the keys in the ledger; they have no leases
	clockKey     = ledgerPrefix + "clock" // has the number of the minute
	queueLength  = 100
)

// state is the ledger at one time. It is small, because the test shares the heap that it measures.
type state struct {
	at     time.Time
	clock  string // the value of clockKey
	digest [sha256.Size]byte
}

func (s state) flag() string { return "--at=" + s.at.Format(time.RFC3339) }

// application is a client that keeps its connections, its login, a lease and a watch for the whole run.
type application struct {
	*cluster
	client *clientv3.Client
	lease  clientv3.LeaseID
	clocks clientv3.WatchChan
	minute int
	ledger ledger.Keys
}

var appLogin = &clientv3.AuthConfig{Username: "app", Password: "password"}

func startApplication(c *cluster) *application {
	a := &application{cluster: c, client: c.connect(appLogin, c.endpoints...), ledger: ledger.Keys{}}
	lease, err := a.client.Grant(c.soon(), 3600)
	c.must(err)
	a.lease = lease.ID
	a.clocks = a.client.Watch(c.t.Context(), clockKey, clientv3.WithRev(lease.Revision+1))
	return a
}

// work does the work of one minute. It overwrites keys, and uses ever-new names, but keeps the amount of live data.
func (a *application) work() {
	a.minute++
	job := func(n int) string { return fmt.Sprintf("%sjobs/%08d/input", ledgerPrefix, n) }
	a.put(job(a.minute+queueLength), a.randomValue([]int{50, 500, 2000, 12_000}[a.minute%4]))
	_, err := a.client.Delete(a.soon(), job(a.minute))
	a.must(err)
	delete(a.ledger, job(a.minute))
	a.put(fmt.Sprint(ledgerPrefix, "settings/", a.minute%200), a.randomValue(300))

	a.put(clockKey, a.clock())
	select {
	case r := <-a.clocks:
		if len(r.Events) != 1 || string(r.Events[0].Kv.Value) != a.clock() {
			a.t.Fatalf("%s: the watch has got %v, %v", a.clock(), r.Events, r.Err())
		}
	case <-a.soon().Done():
		a.t.Fatalf("%s: the watch is silent", a.clock())
	}
	if a.minute%20 == 0 {
		_, err := a.client.KeepAliveOnce(a.soon(), a.lease)
		a.must(err)
		a.visit()
	}
}

func (a *application) clock() string { return fmt.Sprintf("minute %08d", a.minute) }

func (a *application) put(key, value string) {
	r, err := a.client.Put(a.soon(), key, value)
	a.must(err)
	a.ledger.Put(key, []byte(value), r.Header.Revision)
}

// visit runs a client that connects, logs in, watches and locks. It then leaves without releasing anything. Its
// handshake fails if the member has not renewed its certificate, and its lock if the last visitor's has not expired.
func (a *application) visit() {
	visitor, err := clientv3.New(a.clientConfig(appLogin, a.endpoints...))
	a.must(err)
	defer visitor.Close()
	created := <-visitor.Watch(a.soon(), fmt.Sprint("/visitors/", a.minute), clientv3.WithCreatedNotify())
	a.must(created.Err())
	session, err := concurrency.NewSession(visitor, concurrency.WithContext(a.soon()))
	a.must(err)
	defer session.Orphan()
	a.must(concurrency.NewMutex(session, "/lock").TryLock(a.soon()))
}

// settledState returns the current state, with a time at which the archive has it too.
func (a *application) settledState() state {
	time.Sleep(3 * tick)
	return state{time.Now(), a.clock(), a.ledger.Digest()}
}
