package matrix

import (
	"context"
	"errors"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
)

// The scenes "recipes" and "password" have programs in Go that open connections and streams all through the fault. In
// the latter they log in as a user other than root.

// A recipe is such a program. It reports its calls and lost leases as the other clients do, and has no lasting watch.
type recipe struct {
	name    string
	copies  int
	pause   time.Duration // between two steps
	timeout time.Duration // of a step
	// prepare returns the step, which counts as one call. ctx lasts for the whole run, and client has all endpoints.
	prepare func(r *matrixRun, ctx context.Context, client *clientv3.Client) (recipeStep, error)
}

type recipeStep func(context.Context) error

const (
	newcomers   = "new-clients"
	recipePause = 30 * time.Millisecond
)

var recipes = []recipe{
	{newcomers, 1, time.Second, callTimeout, (*matrixRun).newClients},
	{"short-watches", 1, recipePause, callTimeout, (*matrixRun).shortWatches},
	{"mutex", 2, recipePause, callTimeout, (*matrixRun).mutex},
	// On every system, a rival at a stalled member can block the lock for the whole longCourse.
	{"lock-service", 1, recipePause, 4 * callTimeout, (*matrixRun).lockService},
}

// recipeSessions are the clients with a lasting lease and watches in these scenes.
var recipeSessions = []string{"clientv3/all", "clientv3/one"}

// startRecipes starts recipes and recipeSessions.
func (r *matrixRun) startRecipes(ctx context.Context) error {
	for _, p := range recipes {
		for range p.copies {
			client, err := r.connect(ctx, r.endpoints()...)
			if err != nil {
				return err
			}
			step, err := p.prepare(r, ctx, client)
			if err != nil {
				return fmt.Errorf("%s: %w", p.name, err)
			}
			go r.repeat(ctx, p, step)
		}
	}
	return errors.Join(r.startGoClient(ctx, recipeSessions[0], r.endpoints()...),
		r.startGoClient(ctx, recipeSessions[1], r.hit.Client))
}

// repeat runs one step after another until ctx ends. A failure takes its whole timeout, so that the number of failures
// says for how long the program did not work.
func (r *matrixRun) repeat(ctx context.Context, p recipe, step recipeStep) {
	for ; ctx.Err() == nil; pause(ctx, p.pause) {
		soon, cancel := context.WithTimeout(ctx, p.timeout)
		if err := step(soon); err == nil {
			fmt.Fprintln(r.log, p.name, "served")
		} else if ctx.Err() == nil {
			fmt.Fprintln(r.log, p.name, "failed", err)
			<-soon.Done()
		}
		cancel()
	}
}

// newClients connects another client with each step, which keeps a lease until the run ends.
func (r *matrixRun) newClients(ctx context.Context, _ *clientv3.Client) (recipeStep, error) {
	return func(soon context.Context) error {
		client, err := r.connect(ctx, r.endpoints()...)
		if err != nil {
			return err
		}
		lease, err := client.Grant(soon, matrixTTL)
		if err != nil {
			return err
		}
		renewals, err := client.KeepAlive(ctx, lease.ID)
		if err == nil {
			go r.reportLoss(ctx, newcomers, renewals)
		}
		return err
	}, nil
}

// shortWatches writes a key, and reads that event with a new stream.
func (r *matrixRun) shortWatches(_ context.Context, client *clientv3.Client) (recipeStep, error) {
	return func(ctx context.Context) error {
		put, err := client.Put(ctx, "short", time.Now().String())
		if err != nil {
			return err
		}
		// With two watches, the streams reach each of the endpoints that clientv3 uses in turn.
		for range 2 {
			watcher := clientv3.NewWatcher(client)
			response := <-watcher.Watch(ctx, "short", clientv3.WithRev(put.Header.Revision))
			if _ = watcher.Close(); len(response.Events) == 0 {
				return errors.Join(errors.New("no event"), response.Err())
			}
		}
		return nil
	}, nil
}

// mutex takes and releases a concurrency.Mutex.
func (r *matrixRun) mutex(ctx context.Context, client *clientv3.Client) (recipeStep, error) {
	session, err := concurrency.NewSession(client, concurrency.WithContext(ctx))
	return func(ctx context.Context) error {
		mutex := concurrency.NewMutex(session, "mutex")
		if err := mutex.Lock(ctx); err != nil {
			return err
		}
		pause(ctx, recipePause)
		return mutex.Unlock(ctx)
	}, err
}

// lockService takes a lock at the judge's member. A rival waits for it most of the time, at the member with the fault.
func (r *matrixRun) lockService(ctx context.Context, _ *clientv3.Client) (recipeStep, error) {
	hold := func(soon context.Context, at v3lockpb.LockClient, d time.Duration) error {
		lease, err := r.judge.Grant(soon, 600)
		if err != nil {
			return err
		}
		_, err = at.Lock(soon, &v3lockpb.LockRequest{Name: []byte("lock"), Lease: int64(lease.ID)})
		pause(soon, d)
		_, revokeErr := r.judge.Revoke(ctx, lease.ID)
		return errors.Join(err, revokeErr)
	}
	rival, err := r.connect(ctx, r.hit.Client)
	if err != nil {
		return nil, err
	}
	go func() {
		for ; ctx.Err() == nil; pause(ctx, recipePause) {
			_ = hold(ctx, v3lockpb.NewLockClient(rival.ActiveConnection()), 0) // only the harm to others counts
		}
	}()
	return func(soon context.Context) error {
		return hold(soon, v3lockpb.NewLockClient(r.judge.ActiveConnection()), time.Second)
	}, nil
}

// matrixPassword is the password of all users.
const matrixPassword = "secret"

// enableAuth turns authentication on. The judge becomes root, and later clients a user who may use all keys.
func (r *matrixRun) enableAuth(ctx context.Context) (err error) {
	note := func(_ any, failure error) { err = errors.Join(err, failure) }
	for _, name := range []string{"root", "app"} {
		note(r.judge.RoleAdd(ctx, name))
		note(r.judge.UserAdd(ctx, name, matrixPassword))
		note(r.judge.UserGrantRole(ctx, name, name))
	}
	note(r.judge.RoleGrantPermission(ctx, "app", "\x00", "\x00", clientv3.PermissionType(clientv3.PermReadWrite)))
	note(r.judge.AuthEnable(ctx))
	if err != nil {
		return err
	}
	r.user = "root"
	r.judge, err = r.connect(ctx, r.judge.Endpoints()...)
	r.user = "app"
	return err
}
