package keyspace

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode"

	"github.com/spf13/pflag"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// parseCompare parses one condition of a transaction: target("key") operator "value". Key and value
// are Go string literals.
func parseCompare(line string) (clientv3.Cmp, error) {
	none := clientv3.Cmp{}
	malformed := func(why string) (clientv3.Cmp, error) {
		return none, fmt.Errorf("malformed comparison: %s (%s)", line, why)
	}
	target, rest, ok := strings.Cut(line, "(")
	if !ok {
		return malformed(`expected target("key") operator "value"`)
	}
	key, rest, err := cutQuoted(rest)
	if err != nil {
		return malformed("the key must be quoted")
	}
	rest, ok = strings.CutPrefix(rest, ")")
	if !ok {
		return malformed("expected ) after the key")
	}
	rest = strings.TrimLeftFunc(rest, unicode.IsSpace)
	end := strings.IndexFunc(rest, unicode.IsSpace)
	if end < 0 {
		return malformed("expected an operator, a space and a quoted value after the key")
	}
	op, rest := rest[:end], rest[end:]
	switch op {
	case "=", "!=", "<", ">":
	default:
		return malformed("the operator must be =, !=, < or >")
	}
	value, rest, err := cutQuoted(rest)
	if err != nil {
		return malformed("the value must be quoted")
	}
	if strings.TrimSpace(rest) != "" {
		return malformed(`text follows the value; give each condition a line, and write a quote in a value as \"`)
	}
	base := 10
	var fact clientv3.Cmp
	switch target {
	case "val", "value":
		return clientv3.Compare(clientv3.Value(key), op, value), nil
	case "ver", "version":
		fact = clientv3.Version(key)
	case "c", "create":
		fact = clientv3.CreateRevision(key)
	case "m", "mod":
		fact = clientv3.ModRevision(key)
	case "lease":
		fact, base = clientv3.LeaseValue(key), 16
	default:
		return malformed("unknown target " + target)
	}
	number, err := strconv.ParseInt(value, base, 64)
	if err != nil {
		return none, fmt.Errorf("invalid txn compare request: %s (%w)", line, err)
	}
	return clientv3.Compare(fact, op, number), nil
}

// cutQuoted removes a Go string literal and the spaces before it from the beginning of s.
func cutQuoted(s string) (value, rest string, err error) {
	s = strings.TrimLeftFunc(s, unicode.IsSpace)
	if s == "" || (s[0] != '"' && s[0] != '`') {
		return "", s, strconv.ErrSyntax
	}
	literal, err := strconv.QuotedPrefix(s)
	if err != nil {
		return "", s, err
	}
	value, err = strconv.Unquote(literal)
	return value, s[len(literal):], err
}

// parseRequest parses one request of a transaction. warned reports whether it deletes a range
// without --range, see delFlags.warn. As in etcdctl, the name of the command may be abbreviated.
func parseRequest(line string, stderr io.Writer) (op clientv3.Op, warned bool, err error) {
	invalid := func(why error) (clientv3.Op, bool, error) {
		return clientv3.Op{}, false, fmt.Errorf("invalid txn request: %s (%w)", line, why)
	}
	words, err := SplitWords(line)
	if err != nil {
		return invalid(err)
	}
	if len(words) < 2 {
		return invalid(errors.New("expected get, put or del with a key"))
	}
	flags := pflag.NewFlagSet("request", pflag.ContinueOnError)
	flags.SetOutput(io.Discard)
	var get getFlags
	var put putFlags
	var del delFlags
	var build func(args []string) (clientv3.Op, error)
	switch name := words[0]; {
	case strings.HasPrefix("get", name):
		get.register(flags)
		build = func(args []string) (clientv3.Op, error) {
			key, opts, err := get.options(args)
			return clientv3.OpGet(key, opts...), err
		}
	case strings.HasPrefix("put", name):
		put.register(flags)
		build = func(args []string) (clientv3.Op, error) {
			// standard input contains the transaction, so it cannot contain a value
			key, value, opts, err := put.options(args, strings.NewReader(""))
			return clientv3.OpPut(key, value, opts...), err
		}
	case strings.HasPrefix("del", name):
		del.register(flags)
		build = func(args []string) (clientv3.Op, error) {
			key, opts, err := del.options(args)
			warned = err == nil && del.warn(args, stderr)
			return clientv3.OpDelete(key, opts...), err
		}
	default:
		return invalid(fmt.Errorf("unknown request %q; the requests are get, put and del", name))
	}
	if err := flags.Parse(words[1:]); err != nil {
		return invalid(err)
	}
	op, err = build(flags.Args())
	return op, warned, err
}

// wordSeparators are those of etcdctl. Other spaces, such as U+00A0 and U+3000, are a part of a word.
const wordSeparators = " \t\n\f\r"

// SplitWords splits a line into words. A word that begins with a quote ends with the same quote. Text in single quotes
// is literal, and text in double quotes has Go's escapes. A quote inside an unquoted word is an ordinary character.
func SplitWords(line string) ([]string, error) {
	var words []string
	for {
		line = strings.TrimLeft(line, wordSeparators)
		if line == "" {
			return words, nil
		}
		switch line[0] {
		case '\'':
			word, rest, ok := strings.Cut(line[1:], "'")
			if !ok {
				return nil, errors.New("a quote is opened and not closed")
			}
			words, line = append(words, word), rest
		case '"':
			word, rest, err := cutQuoted(line)
			if err != nil {
				return nil, errors.New("a quote is opened and not closed, or holds an unknown escape")
			}
			words, line = append(words, word), rest
		default:
			end := strings.IndexAny(line, wordSeparators)
			if end < 0 {
				end = len(line)
			}
			words, line = append(words, line[:end]), line[end:]
		}
	}
}
