package sim

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"go.uber.org/zap"

	"holdfast/internal/daemon/wiring"
	"holdfast/internal/feature/recovery/takeover"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/testkit/sim/check"
)

var siteSeeds = flag.Uint64("site-seeds", 1, "TestSites, TestObservers: how many seeds each story runs")

// siteStory is a cluster with a list: three voters at the main site, and two or three observers at the second one.
// docs/dev/design/0023-sites.md has the stories, and ledger_test.go what they check.
type siteStory struct {
	listedStory
	ledger
	main, second []*host
	quiet        bool            // keepWriting pauses
	supervised   map[*host]*life // the hosts that are started again when they stop, with their last lives
	knows        map[*host]int   // the number of recoveries that each directory has recorded
	wiped        *host           // it has no old files
	judged       bool            // there was one history, so the checkers of package check apply
}

// TestSites checks S1 to S5.
func TestSites(t *testing.T) {
	tellSites(t, "the main site is lost and returns", loseMainSite)
	tellSites(t, "the old site never stops", oldSiteNeverStops)
	tellSites(t, "the old site boots while the link is down", oldSiteBootsAlone)
	tellSites(t, "two survivors are recovered apart", recoverApart)
	tellSites(t, "the recovered site is lost too", recoverTwice)
}

// TestObservers has clients of all kinds at voters and observers, under faults and changes of roles.
func TestObservers(t *testing.T) { tellSites(t, "roles change under faults", changeRolesUnderFaults) }

func tellSites(t *testing.T, title string, tell func(*siteStory)) {
	if testing.Short() {
		t.Skip("a long test")
	}
	t.Run(strings.ReplaceAll(title, " ", "-"), func(t *testing.T) {
		first := max(*firstFlag, scriptSeed(t))
		for seed := first; seed < first+*siteSeeds; seed++ {
			t.Run(fmt.Sprint("seed-", seed), func(t *testing.T) {
				if runSites(t, seed, tell); t.Failed() {
					t.Logf("go test ./internal/testkit/sim -run '%s' -args -seed %d -log", t.Name(), seed)
				}
			})
		}
	})
}

func runSites(t *testing.T, seed uint64, tell func(*siteStory)) {
	cryptotest.SetGlobalRandom(t, seed)
	o := Options{Members: 6 - int(seed%2), Listed: true, Mistakes: true, Recoveries: true}
	if *logFlag {
		o.Logger = zap.Must(zap.NewDevelopment(zap.AddStacktrace(zap.FatalLevel)))
	}
	s := &siteStory{supervised: map[*host]*life{}, knows: map[*host]int{}}
	r := Run(t, seed, o, func(w *World) {
		s.listedStory = listedStory{story: story{World: w, t: t}, rng: w.rng("sites")}
		s.main, s.second = w.hosts[:3:3], w.hosts[3:]
		s.list(len(w.hosts))
		for _, h := range w.hosts {
			for _, marked := range s.second {
				h.listing.marked = append(h.listing.marked, marked.peerURL())
			}
		}
		w.mergeTables()
		s.play(func(*story) {
			s.boot(s.listed...)
			s.awaitRoles(s.main, s.second)
			tell(s)
		})
		s.quiet = true
	})
	for _, problem := range r.Problems {
		t.Error(problem)
	}
	if s.judged {
		if err := check.Judge(r.History).Err(); err != nil {
			t.Error(err)
		}
	}
	t.Logf("%v of the world's time, %d operations, counts %v", r.Took, len(r.History.Operations), r.Counts)
}

// fatal records a problem, and ends the script. story.play recovers.
func (s *siteStory) fatal(format string, args ...any) {
	s.wrong(format, args...)
	panic("the story cannot continue")
}

// boot starts hosts, and keeps them running as a supervisor does.
func (s *siteStory) boot(hosts ...*host) {
	for _, i := range s.rng.Perm(len(hosts)) {
		h := hosts[i]
		if h.life == nil {
			h.start()
		}
		s.supervised[h] = h.life
	}
}

// halt ends the processes of hosts until they are booted again.
func (s *siteStory) halt(powerCut bool, hosts ...*host) {
	for _, h := range hosts {
		h.crash(powerCut, "it is halted")
		delete(s.supervised, h)
	}
}

// supervise starts the members that have stopped, and checks S4.
func (s *siteStory) supervise() {
	if len(s.problem) > 0 {
		panic("the story cannot continue")
	}
	for _, h := range s.listed {
		l := s.supervised[h]
		if l == nil {
			continue
		}
		if l.contacts.Load() != nil {
			s.checkLife(l)
		}
		if h.life == nil {
			s.boot(h)
		}
	}
}

func (s *siteStory) checkLife(l *life) {
	h, recoveries := l.host, len(lineageOf(l).Recoveries)
	if h.life == l && recoveries < s.knows[h] {
		s.fatal("S4: %s runs a history that it knows to be replaced", h.name)
	}
	s.knows[h] = max(s.knows[h], recoveries)
	if h.life != nil || l.failure() == nil || errors.Is(l.failure(), errEnded) {
		return
	}
	if recoveries > 0 && recoveries >= len(s.recoveries) {
		s.fatal("S4: %s has the recovered history, and has stopped: %v", h.name, l.failure())
	}
	if errors.Is(l.failure(), errReplaced) && (l.trap == nil || l.trap.left.Load() == nil) {
		s.knows[h] = max(s.knows[h], recoveries+1)
	}
}

// waitFor is must with the supervisor.
func (s *siteStory) waitFor(what string, within time.Duration, done func() bool) {
	if s.Until(within, func() bool { s.supervise(); return done() }) {
		return
	}
	var waits []string
	for _, h := range s.listed {
		waits = append(waits, h.name+": "+waitsFor(h))
	}
	s.fatal("waited %v in vain until %s: %s %q", within, what, s.describeHosts(), waits)
}

// pass lets a random time pass, with the supervisor.
func (s *siteStory) pass(least, most time.Duration) {
	s.Until(s.source("pauses").between(least, most), func() bool { s.supervise(); return false })
}

// awaitRoles checks S5. A member that keeps crashing during its admission is admitted again only after a minute.
func (s *siteStory) awaitRoles(voters, observers []*host) {
	s.waitFor("S5: all have their roles", 3*time.Minute, func() bool { return haveRoles(voters, observers) })
}

func (s *siteStory) pick(hosts []*host) *host { return hosts[s.rng.IntN(len(hosts))] }

func (s *siteStory) toss() bool { return s.rng.IntN(2) == 0 }

// work lets the cluster take writes. In some seeds the sites have switched before, so the marks of the list are wrong.
func (s *siteStory) work() {
	s.keepWriting()
	if s.rng.IntN(3) == 0 {
		s.main, s.second = s.second, s.main
		s.giveRoles(s.main, s.second)
		s.count("switches of sites")
	}
	s.mustWrite(s.pick(s.second), 20*time.Second)
	s.pass(time.Second, 3*time.Second)
	if s.toss() { // so that the survivors differ
		s.separate(s.main, []*host{s.pick(s.second)})
		s.pass(0, 2*time.Second)
	}
}

// stopSurvivor stops a member for "holdfast recover".
func (s *siteStory) stopSurvivor(h *host) recovery {
	s.waitFor(h.name+" runs", time.Minute, func() bool { return h.life.listens() })
	r := recovery{at: h, member: h.id, stopped: s.now(), reached: h.seen.applied.Revision}
	s.halt(false, h)
	return r
}

// errKilled is the outcome of a command that has reached its trap.
var errKilled = errors.New("the command was killed")

// command runs "holdfast recover --yes --discard-newer" on a stopped host, and adds its plan to r.
// Like an operator, it tries again if the command says so.
func (s *siteStory) command(r *recovery) error {
	err := s.commandOnce(r)
	if err != nil && strings.Contains(err.Error(), "try again in") {
		s.Until(4*r.at.settings().ElectionTimeout, func() bool { return false })
		return s.commandOnce(r)
	}
	return err
}

func (s *siteStory) commandOnce(r *recovery) error {
	h := r.at
	l, ended := h.newLife(), false
	var p takeover.Proposal
	var err error
	go func() {
		p, err = l.planRecovery()
		ended = true
	}()
	s.waitFor("the command ends", time.Minute, func() bool { return ended })
	killed := h.life == nil
	h.crash(false, "the command has ended")
	if p.Voters != nil {
		r.plan = p.Plan
		r.voters = slices.DeleteFunc(slices.Clone(s.listed), func(o *host) bool {
			return !slices.Contains(p.Plan.Voters, o.peerURL())
		})
	}
	if killed {
		return errKilled
	}
	if err == nil && p.Plan.From < r.reached {
		s.fatal("S2: %s had applied revision %d, and is recovered from %d", h.name, r.reached, p.Plan.From)
	}
	return err
}

func (l *life) planRecovery() (takeover.Proposal, error) {
	h := l.host
	stopped, err := wiring.OpenStopped(h.settings(), wiring.Options{FS: l.fs(), Logger: h.w.logger(l),
		Sizes: h.w.sizes(), Peers: h.readList, ListedURL: h.peerURL()})
	if err != nil {
		return takeover.Proposal{}, err
	}
	defer stopped.Close()
	facts, err := stopped.Examine(l.ctx, peerPages{l: l})
	if err != nil {
		return takeover.Proposal{}, err
	}
	p, err := takeover.Decide(facts, takeover.Choice{DiscardNewer: true})
	if err != nil {
		return p, err
	}
	return p, stopped.Plan(p.Plan)
}

// planAt stops a survivor and runs the command there. Exactly the hosts in site can answer.
func (s *siteStory) planAt(h *host, site []*host) recovery {
	r := s.stopSurvivor(h)
	if err := s.command(&r); err != nil {
		s.fatal("holdfast recover at %s: %v", h.name, err)
	}
	if len(without(r.voters, site...)) > 0 || len(r.voters) != len(site) {
		s.fatal("S5: %d members survive, and the plan has the voters %v", len(site), r.plan.Voters)
	}
	return r
}

// recoverAt recovers the cluster from a host, which must then take a write within 15 s.
func (s *siteStory) recoverAt(h *host, site []*host) {
	s.recoveries = append(s.recoveries, s.planAt(h, site))
	s.boot(h)
	s.mustWrite(h, 15*time.Second)
}

// reunite ends all faults, and checks that all hosts come to have the last recovered history.
func (s *siteStory) reunite() {
	last := s.recoveries[len(s.recoveries)-1]
	s.restoreLinks()
	s.boot(s.listed...)
	for range s.rng.IntN(4) {
		s.pass(0, 3*time.Second)
		s.any().crash(s.toss(), "a fault")
	}
	s.awaitRoles(last.voters, without(s.listed, last.voters...))
	s.mustWrite(s.any(), 20*time.Second)
	s.checkLedger(s.listed...)
	for _, h := range without(s.listed, last.at) {
		s.checkOldFiles(h)
	}
}

func (s *siteStory) checkOldFiles(h *host) {
	if folders, err := h.life.member().Dir().SetAsideCopies(); len(folders) == 0 && h != s.wiped {
		s.fatal("S5: %s has not kept its old files (%v)", h.name, err)
	}
}

// The main site returns with its old list, and later takes over again without a loss.
func loseMainSite(s *siteStory) {
	s.work()
	s.halt(true, s.main...)
	s.pass(0, 3*time.Second)
	s.recoverAt(s.pick(s.second), s.second)
	s.pass(0, 8*time.Second)
	s.reunite()
	s.giveRoles(s.main, s.second)
	s.mustWrite(s.any(), 20*time.Second)
	s.checkLedger(s.listed...)
}

func oldSiteNeverStops(s *siteStory) {
	s.work()
	s.separate(s.main, s.second)
	survivor := s.pick(s.second)
	s.recoverAt(survivor, s.second)
	s.mustWrite(s.pick(s.main), 20*time.Second)
	if s.toss() {
		s.removeAtOldSite(survivor)
	}
	s.pass(0, 8*time.Second)
	// The second site starts while the old one answers with a leader, and has not heard of the recovery.
	s.halt(s.toss(), s.second...)
	s.restoreLinks()
	s.boot(survivor)
	s.reunite()
}

func (s *siteStory) removeAtOldSite(h *host) {
	removal := &holdfastpb.Step{Operation: holdfastpb.Operation_REMOVE, Id: uint64(h.id)}
	for range 20 {
		if s.changeAt(s.main[0], removal) == nil {
			s.count("survivors that the old site has removed")
			return
		}
		s.pass(500*time.Millisecond, time.Second)
	}
}

// The old site serves until its first contact. Those that have had contact never serve that history again.
func oldSiteBootsAlone(s *siteStory) {
	s.work()
	s.halt(true, s.main...)
	s.separate(s.main, s.second)
	s.recoverAt(s.pick(s.second), s.second)
	s.boot(s.main...)
	s.mustWrite(s.pick(s.main), 30*time.Second)
	told := s.pick(s.main)
	for _, h := range s.second {
		s.net.restoreLink(h, told)
		s.net.restoreLink(told, h)
	}
	s.waitFor(told.name+" has had contact", 30*time.Second, func() bool { return s.knows[told] > 0 || told.joining() })
	s.knows[told] = 1
	s.separate(s.main, s.second)
	s.halt(true, s.main...)
	s.boot(s.main...)
	s.pass(10*time.Second, 12*time.Second) // the other two have a leader, which would admit a member by then
	s.reunite()
}

// joining reports whether a host waits for its admission to a recovered cluster.
func (h *host) joining() bool {
	return h.life != nil && h.life.early.Load() != nil && h.life.early.Load().Last() != 0
}

func recoverApart(s *siteStory) {
	s.work()
	s.halt(true, s.main...)
	loser := s.pick(s.second)
	site := without(s.second, loser)
	s.separate(site, []*host{loser})
	winner := s.pick(site)
	s.planAt(loser, []*host{loser})
	s.recoverAt(winner, site)
	s.boot(loser)
	s.mustWrite(loser, 15*time.Second)
	s.abandoned = lineageOf(loser.life).Last()
	s.awaitRoles(site, nil)
	s.restoreLinks()
	s.boot(s.main...)
	s.pass(2*otherClustersInterval, 3*otherClustersInterval)
	for _, h := range []*host{winner, loser} {
		s.mustWrite(h, 5*time.Second)
		s.counts.Lock()
		seen := s.counts.m["other clusters seen by "+h.name]
		s.counts.Unlock()
		if seen == 0 {
			s.fatal("%s does not report the other recovery", h.name)
		}
	}
	for _, h := range s.main {
		if h.life.serves() {
			s.fatal("%s serves although two recovered clusters answer", h.name)
		}
	}
	s.halt(false, loser)
	loser.wipe()
	s.wiped, s.knows[loser] = loser, 0
	s.reunite()
}

// The second recovery replaces the first one, and the original history of those that have not returned in between.
func recoverTwice(s *siteStory) {
	s.work()
	s.halt(true, s.main...)
	s.recoverAt(s.pick(s.second), s.second)
	s.restoreLinks()
	returned := s.main[:s.rng.IntN(len(s.main))]
	s.boot(returned...)
	s.awaitRoles(s.second, returned)
	s.pass(time.Second, 3*time.Second)
	survivor := s.pick(slices.Concat(s.second, returned))
	others := without(s.listed, survivor)
	if s.separate(others, []*host{survivor}); s.toss() {
		s.halt(true, others...)
	}
	s.recoverAt(survivor, []*host{survivor})
	s.pass(0, 3*time.Second)
	s.reunite()
}

func changeRolesUnderFaults(s *siteStory) {
	s.load = newWorkload(s.World, 4, 400*time.Millisecond)
	s.load.start(5, 2, 3)
	voters, observers := s.main, s.second
	for range 2 {
		// The role of a peer URL outlasts its disk, whatever the list says.
		s.any().wipe()
		s.awaitRoles(voters, observers)
		all := slices.Clone(s.listed)
		s.rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		voters, observers = all[:3], all[3:]
		for range 12 {
			s.beginRoleChange(s.any(), voters, observers)
			s.pass(0, 20*time.Millisecond)
			s.roleFault()
			s.pass(0, 1500*time.Millisecond)
		}
		s.restoreLinks()
		s.pass(clientTimeout, clientTimeout) // no change that was begun may arrive later
		s.waitFor("all serve", time.Minute, s.allServe)
		s.giveRoles(voters, observers)
	}
	s.finish(nil, s.load)
	s.judged = true
}

// beginRoleChange asks for the next change of roles without waiting for its outcome.
func (s *siteStory) beginRoleChange(at *host, voters, observers []*host) {
	if !at.life.serves() {
		return
	}
	l, change := at.life, &holdfastpb.ChangeRequest{Steps: roleSteps(at, voters, observers)}
	l.work(func(ctx context.Context) {
		if _, err := holdfastpb.NewClusterClient(l.conn()).Change(ctx, change); err == nil {
			s.count("changes of roles under faults")
		}
	})
}

func (s *siteStory) roleFault() {
	h := s.any()
	if leader := s.leader(); leader != nil && s.rng.IntN(3) == 0 {
		h = leader
	}
	switch s.rng.IntN(8) {
	case 0:
		h.crash(s.toss(), "a fault")
	case 1:
		s.cut(h, s.toss(), true)
	case 2:
		pair := []*host{h, s.any()}
		s.separate(pair, without(s.listed, pair...))
	default:
		s.restoreLinks()
	}
}
