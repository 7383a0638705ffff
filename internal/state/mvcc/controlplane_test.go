package mvcc

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// BenchmarkControlPlane measures a write of a Kubernetes cluster whose clients watch everything with
// previous versions. With 50,000 nodes, 5,000 leases are renewed each second, 200 pods come and are
// updated three times, 1,050 events are written and 250 nodes report their status. A write compares the
// key first. The store is on disk, and the CPU time includes flushes and Pebble's compactions.
func BenchmarkControlPlane(b *testing.B) {
	for _, nodes := range []int{5_000, 50_000, 100_000} {
		b.Run(fmt.Sprintf("nodes=%d", nodes), func(b *testing.B) {
			b.Chdir(b.TempDir())
			p := &controlPlane{w: newHarness(b, vfs.Default, Options{}), nodes: nodes, rng: rand.New(rand.NewPCG(1, 1))}
			for n := range nodes {
				p.due = append(p.due, object{0, n}, object{3, n})
			}
			p.run(2 * nodes)
			for p.seconds < 60 {
				p.run(nodes / 10)
			}
			b.ResetTimer()
			start := cpu()
			p.run(b.N)
			p.w.settle()
			b.ReportMetric((cpu()-start)/float64(b.N), "cpu-ns/op")
		})
	}
}

type controlPlane struct {
	w       *harness
	nodes   int
	rng     *rand.Rand
	seconds int
	due     []object // writes of the current second
	texts   [4][]byte
}

// object is an object by its type and number. All of a type have the same size.
type object struct{ kind, number int }

var objectBytes = [4]int{430, 10 << 10, 950, 10 << 10}

// run makes n writes, eight with each batch.
func (p *controlPlane) run(n int) {
	for done := 0; done < n; {
		if len(p.due) == 0 {
			p.second()
		}
		wr := p.w.s.Begin(p.w.b, nil)
		wr.WantPrevKV()
		for range min(8, len(p.due)) {
			o := p.due[0]
			p.due = p.due[1:]
			key := fmt.Appendf(nil, "/registry/%d/namespace/worker-%08x.eu-west-1.compute.internal", o.kind, o.number)
			wr.BeginCommand()
			wr.Get(key)
			wr.Put(key, p.text(o), 0)
			wr.EndCommand()
			done++
		}
		p.w.commit(wr)
	}
}

// second makes the list of the next second's writes.
func (p *controlPlane) second() {
	if p.w.s.NeedsIndexing() {
		if _, _, err := p.w.s.IndexKeys(func() error { return nil }); err != nil {
			p.w.t.Fatal(err)
		}
	}
	at := p.seconds
	p.seconds++
	p.due = p.due[:0]
	for i := range p.nodes / 10 {
		p.due = append(p.due, object{0, at%10*(p.nodes/10) + i})
	}
	for i := range p.nodes / 250 {
		for age := range 4 {
			p.due = append(p.due, object{1, max(at-age, 0)*(p.nodes/250) + i})
		}
	}
	for i := range p.nodes / 48 {
		p.due = append(p.due, object{2, at*(p.nodes/48) + i})
	}
	for range p.nodes / 200 {
		p.due = append(p.due, object{3, p.rng.IntN(p.nodes)})
	}
	p.rng.Shuffle(len(p.due), func(i, j int) { p.due[i], p.due[j] = p.due[j], p.due[i] })
}

// text returns a value that compresses like a real object: 12 digits of every 100 bytes are the
// object's own, others change with each write, and the rest is common to all objects of a type.
func (p *controlPlane) text(o object) []byte {
	b := p.texts[o.kind]
	if b == nil {
		words := rand.New(rand.NewPCG(uint64(o.kind), 0))
		for len(b) < objectBytes[o.kind] {
			b = append(b, "abcdefghijklmnopqrstuvwxyz/:.-\"{}"[words.IntN(33)])
		}
		p.texts[o.kind] = b
	}
	own := rand.New(rand.NewPCG(uint64(o.kind), uint64(o.number)))
	for at := 0; at+20 < len(b); at += 100 {
		const digits = "0123456789abcdef"
		for i, n := 0, own.Uint64(); i < 12; i, n = i+1, n>>4 {
			b[at+i] = digits[n&15]
		}
		if at%2000 == 0 {
			copy(b[at+12:], fmt.Appendf(nil, "%08d", p.seconds))
		}
	}
	return b
}
