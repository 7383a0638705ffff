package doctor

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/feature/diagnose/remedy"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/parallel"
	"holdfast/internal/lib/tlsconf"
)

// Options are the options of Cluster.
type Options struct {
	Spec            clientv3.ConfigSpec // endpoints, TLS and user; other members of the cluster are examined too
	Timeout         time.Duration       // time limit of each request; 0 means 5 s
	Limits          Limits              // the zero value means DefaultLimits
	ConnectionFlags []string            // the flags to reach the cluster, for the commands in the advice
	DefaultEndpoint bool                // the user has named no cluster, so Spec has the default endpoint
	Installed       remedy.Fact         // whether this machine has a member
	// Quick limits the examination to what the members report. It reads no keys, compares no hashes, and asks other
	// members than the given ones only if the reports leave their state open.
	Quick bool
}

// endpointState has the observations about one endpoint.
type endpointState struct {
	address
	id           uint64 // of the member, if it has answered
	advertisedBy string // name of the member that advertises the endpoint, if the user has not given it
	advertiserID uint64 // id of that member
	suspected    bool   // an overview says that it is not connected
	stalled      bool   // it has accepted a connection, and then let the time limit pass

	err                 error      // why the endpoint does not answer; nil if it does
	mismatches          []mismatch // why the client's settings do not fit it
	certificates        []*x509.Certificate
	requestsCertificate bool // the endpoint requests client certificates
	loginErr            error
	denied              []string // information that this user may not read
	failed              []failedCheck

	status      *clientv3.StatusResponse
	memberList  []*etcdserverpb.Member
	alarms      []*etcdserverpb.AlarmMember
	authEnabled *bool
	metrics     samples
	metricsErr  error
	unready     []string // failed checks of /readyz
	hasDate     bool
	clockOffset time.Duration // by how much its clock is ahead of the local one, with a resolution of one second
	hash        *clientv3.HashKVResponse

	overview *holdfastpb.OverviewResponse // nil if the member has given none
	relayed  bool                         // the status is from another member's overview
	release  string
	details  *holdfastpb.MemberDetails

	client *clientv3.Client // nil if the member cannot be asked further
}

type failedCheck struct {
	what string
	err  error
}

// serverName returns the name that the certificate must have.
func (o *endpointState) serverName(c *tls.Config) string {
	if c != nil && c.ServerName != "" {
		return c.ServerName
	}
	if o.network == "unix" {
		return "localhost"
	}
	return o.hostname()
}

// unreachable reports whether the endpoint does not answer.
func (o *endpointState) unreachable() bool { return o.err != nil }

func (o *endpointState) responded() bool { return o.status != nil }

// refuses reports whether the endpoint answers, but not with its status.
func (o *endpointState) refuses() bool { return !o.responded() && o.err == nil }

// leaderless reports whether the member's metrics say that it knows no leader.
func (o *endpointState) leaderless() bool {
	led, known := o.metrics.get("etcd_server_has_leader")
	return known && led == 0
}

// is reports whether a client URL names the endpoint.
func (o *endpointState) is(u string) bool {
	_, host, _ := strings.Cut(u, "://")
	return o.endpoint == u || o.host == host
}

// facts has all observations about a cluster.
type facts struct {
	limits          Limits
	connectionFlags []string
	defaultEndpoint bool
	installed       remedy.Fact
	forConsole      bool // the console replaces endpoints with names by itself
	now             time.Time
	endpoints       []*endpointState
	members         []*etcdserverpb.Member       // as listed by one of them; empty if no member has answered
	overview        *holdfastpb.OverviewResponse // the most current one; nil if no member has given one
	hashRev         int64

	archiveLines []*holdfastpb.LineKeys // nil if nobody was asked for them
	archiveErr   error

	growth *holdfastpb.KeyGrowth // nil unless space is short and some keys have grown notably

	emptyRoot bool
	leases    int
	large     []largeValue // one per key, the largest first
}

type largeValue struct {
	key  string
	size int64
}

// responding returns one endpoint for each member that answers.
func (f *facts) responding() (answering []*endpointState) {
	for _, o := range f.endpoints {
		if o.responded() && !slices.ContainsFunc(answering, func(other *endpointState) bool { return other.id == o.id && o.id != 0 }) {
			answering = append(answering, o)
		}
	}
	return answering
}

// askable returns those of responding that can be asked further.
func (f *facts) askable() []*endpointState {
	return slices.DeleteFunc(f.responding(), func(m *endpointState) bool { return m.client == nil || m.relayed })
}

// Cluster examines a running cluster. It returns an error only for unusable settings, or that of ctx.
func Cluster(ctx context.Context, o Options) (*Summary, error) {
	o.Timeout = cmp.Or(o.Timeout, 5*time.Second)
	o.Limits = cmp.Or(o.Limits, DefaultLimits())
	f, err := observeMembers(ctx, &o)
	if err != nil {
		return nil, err
	}
	defer f.close()
	f.refreshTerms(ctx, &o)
	f.askGrowth(ctx, &o)
	if !o.Quick {
		f.collectHashes(ctx, &o)
		f.queryClusterData(ctx, &o)
		if slices.ContainsFunc(f.memberKeys(), hasKey) {
			f.askArchiveKeys(ctx, &o)
		}
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	summary := summarize(f)
	f.addManual(summary)
	return summary, nil
}

// close closes the clients of the endpoints.
func (f *facts) close() {
	for _, m := range f.endpoints {
		if m.client != nil {
			_ = m.client.Close()
		}
	}
}

// observeMembers questions the given endpoints and those that members advertise. The caller must close the result.
func observeMembers(ctx context.Context, o *Options) (*facts, error) {
	config, err := tlsconf.NewClientConfig(&o.Spec, zap.NewNop())
	if err != nil {
		return nil, err
	}
	config.Logger = zap.NewNop() // problems are reported as findings
	f := &facts{limits: o.Limits, connectionFlags: o.ConnectionFlags, defaultEndpoint: o.DefaultEndpoint,
		installed: o.Installed, now: time.Now()}
	for _, endpoint := range o.Spec.Endpoints {
		f.endpoints = append(f.endpoints, &endpointState{address: address{endpoint: endpoint}})
	}
	f.observe(ctx, o, config, f.endpoints)
	for _, m := range f.endpoints {
		if f.members == nil && len(m.memberList) > 0 {
			f.members = m.memberList
		}
	}
	f.adopt(f.overviews())
	f.observe(ctx, o, config, f.addAdvertised(o.Quick))
	f.adopt(f.overviews())
	f.addUnreported()
	for _, m := range f.endpoints {
		if o.Quick && m.relayed { // such as a learner, which refuses logins; nothing more is needed from it
			m.failed, m.denied = nil, nil
		}
	}
	return f, nil
}

// addAdvertised adds and returns the client URLs that members advertise and the user has not given. With quick, it leaves out
// members whose status another member has already passed on. The rest must be asked: they may run behind a partition, and even be
// the majority.
func (f *facts) addAdvertised(quick bool) (added []*endpointState) {
	for _, member := range f.members {
		r, _ := f.reportOf(member.ID)
		if quick && statusOf(r) != nil {
			continue
		}
		for _, u := range member.ClientURLs {
			same := func(o *endpointState) bool { return o.is(u) }
			if !slices.ContainsFunc(f.endpoints, same) && !slices.ContainsFunc(added, same) {
				added = append(added, &endpointState{address: address{endpoint: u}, advertisedBy: member.Name, advertiserID: member.ID,
					suspected: r.GetError() != "" && !r.GetConnected()})
			}
		}
	}
	f.endpoints = append(f.endpoints, added...)
	return added
}

// observe examines endpoints concurrently.
func (f *facts) observe(ctx context.Context, o *Options, config *clientv3.Config, endpoints []*endpointState) {
	parallel.Each(endpoints, func(_ int, m *endpointState) { m.observe(ctx, o, *config) })
}

// observe fills m with what one endpoint tells. After the connection and /metrics it asks for the overview, Holdfast's single
// call for the state of all members. Without one, as from etcd or an older release, it uses etcd's API. It starts without a
// login, because a login needs a quorum and the doctor must work without one.
func (m *endpointState) observe(ctx context.Context, o *Options, config clientv3.Config) {
	if !m.probe(ctx, o, config.TLS) {
		return
	}
	if m.scrape(ctx, o, config.TLS); m.stalled && errors.Is(m.metricsErr, context.DeadlineExceeded) {
		m.err = errFrozen // each further question would wait as long
		return
	}
	config.Endpoints = []string{m.endpoint}
	config.Context = ctx
	config.DialTimeout = o.Timeout
	user, password := config.Username, config.Password
	config.Username, config.Password = "", ""
	client, err := clientv3.New(config)
	if err != nil {
		m.err = err
		return
	}
	m.client = client
	defer func() {
		if m.take(ownReport(m.overview), m.overview); o.Quick && m.overview != nil {
			m.metricsErr = nil // the report has the metrics
		}
	}()
	if user == "" {
		m.queryOverview(ctx, o)
	} else if m.queryWithoutQuorum(ctx, o, user, password) {
		return
	}
	if m.overview != nil {
		return
	}
	timedOut := m.leaderless() || m.queryAuthStatus(ctx, o)
	if m.err != nil {
		return
	}
	if user != "" && !timedOut && (m.authEnabled == nil || *m.authEnabled) {
		config.Username, config.Password = user, password
		if !m.logIn(ctx, o, config) {
			return
		}
	}
	if user != "" {
		// The member may have noticed only now that the quorum is lost.
		if timedOut && m.queryWithoutQuorum(ctx, o, user, password) {
			return
		}
		if m.queryOverview(ctx, o); m.overview != nil {
			return
		}
	}
	m.queryStatus(ctx, o)
	m.queryReady(ctx, o, config.TLS)
	if user != "" && timedOut { // the questions were asked without the user
		for _, what := range m.denied {
			m.failed = append(m.failed, failedCheck{what, errNoLogin})
		}
		m.denied = nil
	}
}

var errNoLogin = errors.New("a login needs a quorum, and the member has none or does not answer in time")

// logIn replaces m.client by one that is logged in, and reports whether that has worked. Only a password that the member has
// rejected is recorded as a failed login. After any other failure it tries the request for the cluster's state that needs no
// quorum.
func (m *endpointState) logIn(ctx context.Context, o *Options, config clientv3.Config) bool {
	client, err := clientv3.New(config)
	switch {
	case wrongPassword(err):
		m.loginErr = err
	case err != nil && m.queryWithoutQuorum(ctx, o, config.Username, config.Password):
		return false
	case err != nil:
		m.failed = append(m.failed, failedCheck{"its status", fmt.Errorf("it could not check the password: %w", err)})
	}
	_ = m.client.Close()
	m.client = client
	return err == nil
}

// wrongPassword reports whether a member has refused a password. etcd has a message of its own for a user without one.
func wrongPassword(err error) bool {
	return err != nil && strings.Contains(err.Error(), "authentication failed")
}

var errFrozen = errors.New("it accepts connections, but sends nothing")

// reachTimeout returns the time limit for the first signs of life. It is short for a member that the others have lost
// already, because an outage is no time to wait.
func (m *endpointState) reachTimeout(o *Options) time.Duration {
	if m.suspected {
		return min(o.Timeout, 2*time.Second)
	}
	return o.Timeout
}

// unauthorised reports whether err is a refusal that depends on the user.
func unauthorised(err error) bool {
	code := status.Code(err)
	if e, ok := errors.AsType[rpctypes.EtcdError](err); ok {
		code = e.Code()
	}
	return code == codes.PermissionDenied || code == codes.Unauthenticated || errors.Is(err, rpctypes.ErrUserEmpty) ||
		strings.Contains(err.Error(), "user name is empty")
}

// request runs ask with the time limit. It records a refusal or failure under what, to be reported as not examined.
func request[T any](ctx context.Context, o *Options, m *endpointState, what string, ask func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()
	answer, err := ask(ctx)
	if err != nil && unauthorised(err) {
		m.denied = append(m.denied, what)
	} else if err != nil {
		m.failed = append(m.failed, failedCheck{what, err})
	}
	return answer, err
}

func (m *endpointState) askStatus(ctx context.Context) (*clientv3.StatusResponse, error) {
	return m.client.Status(ctx, m.endpoint)
}

// queryAuthStatus asks whether authentication is enabled. timedOut reports that the time limit expired, for
// example because the member waits for a leader.
func (m *endpointState) queryAuthStatus(ctx context.Context, o *Options) (timedOut bool) {
	answer, err := request(ctx, o, m, "whether authentication is enabled", m.client.AuthStatus)
	if err == nil {
		m.authEnabled = &answer.Enabled
	}
	code := status.Code(err)
	timedOut = code == codes.DeadlineExceeded || errors.Is(err, context.DeadlineExceeded)
	if code == codes.Unavailable || timedOut && m.metricsErr != nil {
		// A member without a leader answers with an error of its own. Here, there was no answer at all.
		m.err = err
	}
	return timedOut
}

// queryStatus asks the endpoint for its status, the members and the alarms.
func (m *endpointState) queryStatus(ctx context.Context, o *Options) {
	answer, err := request(ctx, o, m, "its status", m.askStatus)
	if err != nil {
		if !unauthorised(err) {
			m.err = err
		}
		return
	}
	m.status, m.id = answer, answer.Header.MemberId
	m.memberList, _ = request(ctx, o, m, "the member list", func(ctx context.Context) ([]*etcdserverpb.Member, error) {
		list, err := m.client.MemberList(ctx, clientv3.WithSerializable())
		return (*etcdserverpb.MemberListResponse)(list).GetMembers(), err
	})
	if m.status.Leader == 0 {
		return // the list of alarms waits for a leader
	}
	if list, err := request(ctx, o, m, "the alarms", m.client.AlarmList); err == nil {
		m.alarms = list.Alarms
	}
}

// scrape reads /metrics.
func (m *endpointState) scrape(ctx context.Context, o *Options, c *tls.Config) {
	switch code, body, ahead, err := m.get(ctx, c, m.reachTimeout(o), "/metrics"); {
	case err != nil:
		m.metricsErr = err
	case code != http.StatusOK:
		m.metricsErr = fmt.Errorf("the answer is %d %s", code, http.StatusText(code))
	default:
		m.metrics, m.clockOffset, m.hasDate = parseMetrics(body), ahead, true
	}
}

// queryReady reads /readyz of a member that serves its metrics.
func (m *endpointState) queryReady(ctx context.Context, o *Options, c *tls.Config) {
	if m.metricsErr != nil || m.leaderless() { // it would wait for a leader
		return
	}
	code, body, _, err := m.get(ctx, c, o.Timeout, "/readyz?verbose&exclude=non_learner")
	if err != nil {
		m.failed = append(m.failed, failedCheck{"whether it is ready", err})
	}
	if code != 503 {
		return
	}
	for line := range strings.Lines(body) {
		if failed, ok := strings.CutPrefix(strings.TrimSpace(line), "[-]"); ok {
			m.unready = append(m.unready, failed)
		}
	}
}
