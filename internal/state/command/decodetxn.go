package command

// d.left is how many more operations are allowed, which bounds the memory that a client can use.

// descend counts a level of nested messages, and returns how many may still follow. The decoder fails if none was left.
func (d *decoder) descend(depth int) int {
	if depth <= 0 && d.failed == nil {
		d.failed = ErrWire
	}
	return depth - 1
}

// txn decodes an etcdserverpb.TxnRequest and adds the result to t, which may hold an earlier piece of the same message.
// depth is how many levels of messages are still allowed, including this one, and d.left how many operations. An
// unknown field sets d.lossy.
func (d *decoder) txn(t *Txn, b []byte, depth int) {
	depth = d.descend(depth)
	d.reserve(t, b)
	left := d.left
	for d.next(&b) {
		switch d.tag {
		case 1<<3 | wireBytes:
			t.Compares = append(t.Compares, Compare{})
			d.countOp(t, left)
			d.compare(&t.Compares[len(t.Compares)-1], d.bytes, depth)
		case 2<<3 | wireBytes:
			t.Success = append(t.Success, Op{})
			d.countOp(t, left)
			d.op(&t.Success[len(t.Success)-1], d.bytes, depth)
		case 3<<3 | wireBytes:
			t.Failure = append(t.Failure, Op{})
			d.countOp(t, left)
			d.op(&t.Failure[len(t.Failure)-1], d.bytes, depth)
		default:
			d.lossy = true
		}
	}
	d.left = left
}

// countOp updates d.left after another operation was added to t. left is the limit for t, including
// the transactions nested in it.
func (d *decoder) countOp(t *Txn, left int) {
	if d.left = left - max(len(t.Compares), len(t.Success), len(t.Failure)); d.left < 0 {
		d.failed = ErrTooManyOps
	}
}

// reserve allocates the lists of t once, by counting in advance the fields compare (1), success (2) and failure (3) of
// the TxnRequest in b, each up to the limit d.left. It ignores broken bytes, which decoding reports later.
func (d *decoder) reserve(t *Txn, b []byte) {
	var compares, success, failure int
	var ahead decoder
	for ahead.next(&b) && ahead.tag&7 == wireBytes {
		switch ahead.tag >> 3 {
		case 1:
			compares++
		case 2:
			success++
		case 3:
			failure++
		}
	}
	compares, success, failure = min(compares, d.left), min(success, d.left), min(failure, d.left)
	if compares > 0 && t.Compares == nil {
		t.Compares = make([]Compare, 0, compares)
	}
	if t.Success == nil && t.Failure == nil && success+failure > 0 {
		ops := make([]Op, success+failure)
		t.Success, t.Failure = ops[:0:success], ops[success:success]
	}
}

// op decodes an etcdserverpb.RequestOp into o. depth is how many levels of messages may still follow. As protobuf
// demands, an operation merges into an earlier one of the same kind, and replaces any other.
func (d *decoder) op(o *Op, b []byte, depth int) {
	depth = d.descend(depth)
	for d.next(&b) {
		switch d.tag {
		case 1<<3 | wireBytes:
			*o = Op{Range: orNew(o.Range)}
			d.descend(depth)
			d.rangeRequest(o.Range, d.bytes)
		case 2<<3 | wireBytes:
			*o = Op{Put: orNew(o.Put)}
			d.descend(depth)
			d.put(o.Put, d.bytes)
		case 3<<3 | wireBytes:
			*o = Op{Delete: orNew(o.Delete)}
			d.descend(depth)
			d.deleteRange(o.Delete, d.bytes)
		case 4<<3 | wireBytes:
			*o = Op{Txn: orNew(o.Txn)}
			d.txn(o.Txn, d.bytes, depth)
		default:
			d.lossy = true
		}
	}
}

// orNew returns p, or a new value if p is nil.
func orNew[T any](p *T) *T {
	if p == nil {
		return new(T)
	}
	return p
}

// operands has the field number of a compare's operand for each target.
var operands = [...]uint64{CompareVersion: 4, CompareCreate: 5, CompareMod: 6, CompareValue: 7, CompareLease: 8}

// compare decodes an etcdserverpb.Compare into c. Fields 4 to 8 are the oneof with the operand, and 64 is range_end.
// depth is how many levels of messages are still allowed. Whatever is dropped sets d.lossy.
func (d *decoder) compare(c *Compare, b []byte, depth int) {
	d.descend(depth)
	var key, end []byte
	var operand uint64 // field number of the operand, 0 if there is none
	for d.next(&b) {
		switch d.tag {
		case 1<<3 | wireVarint:
			c.Result = CompareResult(d.number)
		case 2<<3 | wireVarint:
			c.Target = CompareTarget(d.number)
		case 3<<3 | wireBytes:
			key = d.bytes
		case 4<<3 | wireVarint, 5<<3 | wireVarint, 6<<3 | wireVarint, 8<<3 | wireVarint:
			c.Number, c.Value, operand = int64(d.number), nil, d.tag>>3
		case 7<<3 | wireBytes:
			c.Number, c.Value, operand = 0, d.bytes, 7
		case 64<<3 | wireBytes:
			end = d.bytes
		default:
			d.lossy = true
		}
	}
	c.Interval = NewInterval(key, end)
	// An operand that belongs to another target is ignored. The compare then uses 0 or the empty value.
	if operand != 0 && (c.Target < 0 || int(c.Target) >= len(operands) || operands[c.Target] != operand) {
		c.Number, c.Value = 0, nil
		d.lossy = true
	}
}
