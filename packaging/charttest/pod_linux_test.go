package charttest

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// pod is a pod that the node runs. It has one main container, and may have sidecars.
type pod struct {
	corev1.Pod
	node                  *node
	dir, network, address string
	volumes               map[string]string // directories by name; complete before a container starts

	// These belong to the node's lock.
	deleted, gone, ready, up bool
	starts                   int
}

// podCount numbers the pods of all tests. As in Kubernetes, a pod that is made again has another address.
var podCount atomic.Int32

func newPod(n *node, object corev1.Pod) *pod {
	number := podCount.Add(1)
	return &pod{
		Pod: object, node: n, volumes: map[string]string{}, dir: filepath.Join(n.dir, "pods", string(object.UID)),
		network: fmt.Sprint("pod", number), address: fmt.Sprintf("10.0.%d.%d", 1+number/200, 1+number%200),
	}
}

func (p *pod) log() string { return filepath.Join(p.dir, "log") }

// locked runs a function with the node's lock.
func (p *pod) locked(do func()) {
	p.node.mu.Lock()
	defer p.node.mu.Unlock()
	do()
	p.node.fewest = min(p.node.fewest, p.node.up())
}

// state reports whether the pod must end, and whether its machine is down.
func (p *pod) state(ctx context.Context) (ends, halted bool) {
	p.locked(func() { ends, halted = p.deleted || ctx.Err() != nil, p.node.halted[p.Name] })
	return ends, halted
}

// run runs the pod until it is deleted, and then removes it from the API.
func (p *pod) run(ctx context.Context) {
	p.node.must(errors.Join(
		os.MkdirAll(p.dir, 0o755),
		ip("", "netns add "+p.network, "link add "+p.network+" type veth peer name eth0 netns "+p.network, "link set "+p.network+" master pods up"),
		ip(p.network, "link set lo up", "address add "+p.address+"/16 dev eth0", "link set eth0 up")))
	log, err := os.OpenFile(p.log(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	p.node.must(err)
	defer log.Close()
	for finished := false; ; {
		ends, halted := p.state(ctx)
		if ends {
			break
		}
		if !halted && !finished {
			switch started, err := p.runContainers(ctx, log); {
			case !started || p.Spec.RestartPolicy == corev1.RestartPolicyAlways:
				fmt.Fprintln(log, "-- the container does not run:", err)
			case err == nil:
				finished = true
				p.report(corev1.PodSucceeded, false)
			default:
				finished = true
				p.report(corev1.PodFailed, false)
			}
		}
		time.Sleep(pace)
	}
	p.node.must(ip("", "link delete "+p.network, "netns delete "+p.network))
	p.locked(func() { p.gone = true })
	if ctx.Err() == nil {
		p.report(corev1.PodSucceeded, false)
		_ = p.node.api.Pods(p.Namespace).Delete(background, p.Name, metav1.DeleteOptions{GracePeriodSeconds: new(int64), Preconditions: &metav1.Preconditions{UID: &p.UID}})
	}
}

// runContainers starts the containers once, and returns when the main one has ended.
func (p *pod) runContainers(ctx context.Context, log *os.File) (started bool, err error) {
	if err := p.syncVolumes(); err != nil {
		return false, err
	}
	var process *os.Process
	var ended chan error
	for _, c := range append(p.Spec.InitContainers, p.Spec.Containers[0]) {
		command, err := p.command(c, c.Args)
		if err != nil {
			return false, err
		}
		command.Stdout, command.Stderr = log, log
		if err := command.Start(); err != nil {
			return false, err
		}
		result := make(chan error, 1)
		go func() { result <- command.Wait() }()
		process, ended = command.Process, result
		defer command.Process.Kill()
	}
	p.locked(func() { p.starts++ })
	p.report(corev1.PodRunning, false)
	defer func() {
		p.locked(func() { p.up = false })
		p.report(corev1.PodRunning, false)
	}()

	// Probes run more often than the pod asks for, but may fail for as long as it allows.
	c := p.Spec.Containers[0]
	allowance := func(probe *corev1.Probe) time.Duration {
		return time.Duration(probe.PeriodSeconds*probe.FailureThreshold) * time.Second
	}
	alive, ready, synced, isReady := time.Now(), time.Now(), time.Now(), false
	for life := c.StartupProbe; ; {
		select {
		case err := <-ended:
			return true, err
		case <-time.After(pace):
		}
		switch ends, halted := p.state(ctx); {
		case halted || ctx.Err() != nil:
			return true, errors.Join(process.Kill(), <-ended)
		case ends:
			p.locked(func() { p.up = false })
			_ = process.Signal(syscall.SIGTERM)
			defer time.AfterFunc(time.Duration(*p.Spec.TerminationGracePeriodSeconds)*time.Second, func() { _ = process.Kill() }).Stop()
			return true, <-ended
		}
		if time.Since(synced) > 2*time.Second {
			synced = time.Now()
			_ = p.syncVolumes() // the files of a deleted Secret stay
		}
		if life == nil {
			continue
		}
		if p.probe(life) {
			alive, life = time.Now(), c.LivenessProbe
		} else if time.Since(alive) > allowance(life) {
			p.node.t.Errorf("a kubelet would kill %s, because %s fails", p.Name, life.HTTPGet.Path)
			alive = time.Now()
		}
		passes := p.probe(c.ReadinessProbe)
		if passes {
			ready = time.Now()
		}
		if passes != isReady && (passes || time.Since(ready) > allowance(c.ReadinessProbe)) {
			isReady = passes
			p.report(corev1.PodRunning, isReady)
		}
	}
}

func (p *pod) probe(probe *corev1.Probe) bool {
	client := http.Client{Timeout: time.Duration(probe.TimeoutSeconds) * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	for _, port := range p.Spec.Containers[0].Ports {
		if port.Name == probe.HTTPGet.Port.String() {
			response, err := client.Get(fmt.Sprintf("http://%s:%d%s", p.address, port.ContainerPort, probe.HTTPGet.Path))
			return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
		}
	}
	return false
}

// report writes the pod's status. The API refuses that if the pod is gone or has ended.
func (p *pod) report(phase corev1.PodPhase, ready bool) {
	p.locked(func() { p.up = p.up || ready })
	status := map[bool]corev1.ConditionStatus{true: corev1.ConditionTrue, false: corev1.ConditionFalse}[ready]
	patch := fmt.Sprintf(`{"metadata": {"uid": %q}, "status": {"phase": %q, "podIP": %q, "conditions": [{"type": "Ready", "status": %q, "lastTransitionTime": %q}]}}`,
		p.UID, phase, p.address, status, time.Now().UTC().Format(time.RFC3339))
	_, _ = p.node.api.Pods(p.Namespace).Patch(background, p.Name, types.StrategicMergePatchType, []byte(patch), metav1.PatchOptions{}, "status")
	p.locked(func() { p.ready = ready })
}

// exec runs holdfast in the pod's main container, as "kubectl exec" does.
func (p *pod) exec(args ...string) (string, error) {
	command, err := p.command(p.Spec.Containers[0], args)
	if err != nil {
		return "", err
	}
	out, err := command.CombinedOutput()
	return string(out), err
}
