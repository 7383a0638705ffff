package kubeobject

import (
	"bytes"
	"fmt"
	"regexp"
	"strconv"
	"time"
)

// A template is the common text of the values of one kind of objects. Its holes contain the parts
// that differ between objects or between writes of an object, so that values compress like those of
// real objects.
//
// In the text, {3:16} is a hole with 16 hexadecimal digits that depend on the object and on the
// number 3. {now:10} has the last 10 digits of the time of the write in nanoseconds.
type template struct {
	text  []byte
	holes []hole
}

// A hole is a variable part of a template.
type hole struct {
	at, length int
	digits     uint64 // the number of the digits, or moment
}

// moment marks a hole that depends on the time of the write instead of the object.
const moment = 1 << 63

var holes = regexp.MustCompile(`\{(\d+|now):(\d+)\}`)

// newTemplate returns a template of the given size. It repeats the text as often as necessary.
func newTemplate(size int, text string) *template {
	t := &template{}
	for rest := []byte(text); len(t.text) < size; {
		found := holes.FindSubmatchIndex(rest)
		if found == nil {
			t.text = append(t.text, rest...)
			rest = []byte(text)
			continue
		}
		t.text = append(t.text, rest[:found[0]]...)
		h := hole{at: len(t.text), digits: moment}
		h.length, _ = strconv.Atoi(string(rest[found[4]:found[5]])) // it cannot fail, because the expression only matches digits
		if which := string(rest[found[2]:found[3]]); which != "now" {
			h.digits, _ = strconv.ParseUint(which, 10, 32)
		}
		t.text = append(t.text, bytes.Repeat([]byte("0"), h.length)...)
		if len(t.text) <= size {
			t.holes = append(t.holes, h)
		}
		rest = rest[found[1]:]
	}
	t.text = t.text[:size]
	return t
}

// appendTo appends the value of an object that is written at the time now.
func (t *template) appendTo(b []byte, object uint64, now time.Duration) []byte {
	begin := len(b)
	b = append(b, t.text...)
	for _, h := range t.holes {
		place := b[begin+h.at : begin+h.at+h.length]
		if h.digits == moment {
			for i, left := len(place)-1, uint64(now); i >= 0; i, left = i-1, left/10 {
				place[i] = byte('0' + left%10)
			}
		} else {
			Hexadecimal(place, object, h.digits)
		}
	}
	return b
}

// Hexadecimal fills place with digits that only depend on the object and the number.
func Hexadecimal(place []byte, object, number uint64) {
	const digits = "0123456789abcdef"
	for i := range place {
		if i%16 == 0 {
			number = mix(object ^ mix(number+1))
		}
		place[i] = digits[number>>(i%16*4)&15]
	}
}

// mix returns a different, unrelated value for each number. It is the last step of the random
// number generator splitmix64.
func mix(n uint64) uint64 {
	n += 0x9e3779b97f4a7c15
	n = (n ^ n>>30) * 0xbf58476d1ce4e5b9
	n = (n ^ n>>27) * 0x94d049bb133111eb
	return n ^ n>>31
}

// stampMark precedes the time of the write in every value. Objects of Kubernetes start with it too.
const stampMark = "k8s\x00"

// stampDigits is sufficient for a hundred days.
const stampDigits = 16

// stamped is the start of each template's text.
var stamped = fmt.Sprintf("%s{now:%d} ", stampMark, stampDigits)

// WrittenAt returns the time of the write from the start of a value, or from data that contains it.
func WrittenAt(b []byte) (time.Duration, bool) {
	_, stamp, found := bytes.Cut(b, []byte(stampMark))
	if !found || len(stamp) < stampDigits {
		return 0, false
	}
	n, err := strconv.ParseInt(string(stamp[:stampDigits]), 10, 64)
	return time.Duration(n), err == nil
}
