package watch

import (
	"bytes"
	"math/rand/v2"

	"holdfast/internal/state/command"
)

// index finds the watchers of a key. Watchers of a single key are in a map. Watchers of a range are
// in a treap ordered by (start, end), in which every node knows the greatest end of its subtree.
// Watchers of the same interval share a group.
type index struct {
	points map[string]*group
	root   *treapNode
	random rand.PCG // for priorities, which only keep the treap balanced
	size   int
}

// group holds the watchers of one interval.
type group struct {
	watchers []*Watcher
	found    *groupMatches // results of the catch-up loop's current pass
}

// slot is the position of a watcher in an index. A watcher has one slot for each index it may be in.
type slot struct {
	group *group
	at    int
}

// treapNode is one range in the treap.
type treapNode struct {
	group
	start, end  []byte // end is nil if the range has no upper bound
	maxEnd      []byte // the greatest end in this subtree, nil as for end
	priority    uint64
	left, right *treapNode
}

// add inserts w. s must be the slot of w that belongs to x.
func (x *index) add(w *Watcher, s *slot) {
	x.size++
	iv := w.interval
	if iv.Shape == command.Point {
		if x.points == nil {
			x.points = make(map[string]*group)
		}
		s.group = x.points[string(iv.Start)]
		if s.group == nil {
			s.group = new(group)
			x.points[string(iv.Start)] = s.group
		}
	} else {
		x.root = x.insert(x.root, iv.Start, endOf(iv), &s.group)
	}
	s.at = len(s.group.watchers)
	s.group.watchers = append(s.group.watchers, w)
}

// remove deletes w, if it is there, and its interval if no other watcher has it. A watcher records its position in each
// index that holds it; slotOf returns that record for x.
func (x *index) remove(w *Watcher, slotOf func(*Watcher) *slot) {
	s := slotOf(w)
	g := s.group
	if g == nil {
		return
	}
	x.size--
	last := len(g.watchers) - 1
	if s.at != last {
		moved := g.watchers[last]
		g.watchers[s.at] = moved
		slotOf(moved).at = s.at
	}
	g.watchers[last] = nil
	g.watchers = g.watchers[:last]
	*s = slot{}
	switch {
	case last > 0: // other watchers of the interval remain
		if cap(g.watchers) > 64 && last < cap(g.watchers)/4 {
			g.watchers = append(make([]*Watcher, 0, last*2), g.watchers...)
		}
	case w.interval.Shape == command.Point:
		delete(x.points, string(w.interval.Start))
	default:
		x.root = x.delete(x.root, w.interval.Start, endOf(w.interval))
	}
}

// match appends every group whose interval contains key.
func (x *index) match(key []byte, groups []*group) []*group {
	if len(x.points) > 0 {
		if g := x.points[string(key)]; g != nil {
			groups = append(groups, g)
		}
	}
	return x.root.stab(key, groups)
}

// stab appends to groups the watcher groups of all key ranges in this subtree of the interval tree that contain key.
func (n *treapNode) stab(key []byte, groups []*group) []*group {
	for n != nil {
		if n.maxEnd != nil && bytes.Compare(n.maxEnd, key) <= 0 {
			break // every range in this subtree ends before key
		}
		if bytes.Compare(n.start, key) > 0 {
			n = n.left // every range to the right starts after key
			continue
		}
		if n.end == nil || bytes.Compare(key, n.end) < 0 {
			groups = append(groups, &n.group)
		}
		if n.left != nil {
			groups = n.left.stab(key, groups)
		}
		n = n.right
	}
	return groups
}

// each calls visit for every watcher.
func (x *index) each(visit func(*Watcher)) {
	for _, g := range x.points {
		for _, w := range g.watchers {
			visit(w)
		}
	}
	x.root.each(visit)
}

func (n *treapNode) each(visit func(*Watcher)) {
	if n == nil {
		return
	}
	n.left.each(visit)
	for _, w := range n.watchers {
		visit(w)
	}
	n.right.each(visit)
}

// endOf returns the end of a range, nil if it has no upper bound.
func endOf(iv command.Interval) []byte {
	if iv.Shape == command.From {
		return nil
	}
	return iv.End
}

// compareEnds orders the ends of two ranges. nil, no upper bound, is the greatest.
func compareEnds(a, b []byte) int {
	switch {
	case a == nil && b == nil:
		return 0
	case a == nil:
		return 1
	case b == nil:
		return -1
	}
	return bytes.Compare(a, b)
}

// compareSpans orders a range against that of n: by start, then by end.
func compareSpans(start, end []byte, n *treapNode) int {
	if c := bytes.Compare(start, n.start); c != 0 {
		return c
	}
	return compareEnds(end, n.end)
}

// update recomputes maxEnd from n and its children, and returns n.
func (n *treapNode) update() *treapNode {
	n.maxEnd = n.end
	for _, child := range [2]*treapNode{n.left, n.right} {
		if child != nil && compareEnds(child.maxEnd, n.maxEnd) > 0 {
			n.maxEnd = child.maxEnd
		}
	}
	return n
}

// insert adds the range to the subtree n and returns the new root. It stores the range's group in g.
func (x *index) insert(n *treapNode, start, end []byte, g **group) *treapNode {
	if n == nil {
		n = &treapNode{start: start, end: end, priority: x.random.Uint64()}
		*g = &n.group
		return n.update()
	}
	switch c := compareSpans(start, end, n); {
	case c == 0:
		*g = &n.group
		return n
	case c < 0:
		n.left = x.insert(n.left, start, end, g)
		if n.left.priority > n.priority {
			up := n.left
			n.left, up.right = up.right, n
			n.update()
			n = up
		}
	default:
		n.right = x.insert(n.right, start, end, g)
		if n.right.priority > n.priority {
			up := n.right
			n.right, up.left = up.left, n
			n.update()
			n = up
		}
	}
	return n.update()
}

// delete removes the range, which must be there, and returns the new root of the subtree.
func (x *index) delete(n *treapNode, start, end []byte) *treapNode {
	switch c := compareSpans(start, end, n); {
	case c < 0:
		n.left = x.delete(n.left, start, end)
	case c > 0:
		n.right = x.delete(n.right, start, end)
	default:
		return join(n.left, n.right)
	}
	return n.update()
}

// join merges two subtrees. Every range of a must come before every range of b.
func join(a, b *treapNode) *treapNode {
	switch {
	case a == nil:
		return b
	case b == nil:
		return a
	case a.priority > b.priority:
		a.right = join(a.right, b)
		return a.update()
	default:
		b.left = join(a, b.left)
		return b.update()
	}
}
