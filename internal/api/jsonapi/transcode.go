package jsonapi

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"io"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"
)

// pieceBytes is about how much of a message a transcoder decodes at a time.
const pieceBytes = 32 << 10

// transcoder turns a message from protobuf encoding into JSON without holding all of it. It passes
// short runs of fields to the protobuf library, and itself opens only the fields that are long. The
// elements of a repeated field must follow each other, as they do in all of the member's answers.
type transcoder struct {
	in      *bufio.Reader
	out     *bufio.Writer // keeps its first error
	marshal func(any) ([]byte, error)
	read    int    // bytes taken from in
	run     []byte // encoded occurrences of one field that are not written yet
}

var errEncoding = errors.New("an answer is not in protobuf encoding")

// transcode writes the message of this type and size that r yields to w, as marshal would.
func transcode(w io.Writer, r io.Reader, of protoreflect.MessageDescriptor, size int, marshal func(any) ([]byte, error)) error {
	t := &transcoder{in: bufio.NewReaderSize(r, 4*pieceBytes), out: bufio.NewWriterSize(w, pieceBytes), marshal: marshal}
	if err := t.message(of, size); err != nil {
		return err
	}
	return t.out.Flush()
}

// newMessage returns an empty message of a type, with generated code if there is any.
func newMessage(of protoreflect.MessageDescriptor) proto.Message {
	if generated, err := protoregistry.GlobalTypes.FindMessageByName(of.FullName()); err == nil && generated.Descriptor() == of {
		return generated.New().Interface()
	}
	return dynamicpb.NewMessage(of)
}

// object is a JSON object that is being written.
type object struct {
	of   protoreflect.MessageDescriptor
	last protoreflect.FieldDescriptor // the field that was written last; nil before the first
}

// message converts the next size bytes, a protobuf message, to a JSON object without holding all of it. Consecutive
// short values of one field collect in t.run and are converted by the protobuf library. A long message or bytes field
// is streamed.
func (t *transcoder) message(of protoreflect.MessageDescriptor, size int) error {
	o := &object{of: of}
	var running protoreflect.FieldDescriptor // the field in run
	_ = t.out.WriteByte('{')
	for end := t.read + size; t.read < end; {
		tag, err := binary.ReadUvarint(t)
		if err != nil {
			return err
		}
		number, kind := protowire.DecodeTag(tag)
		field := of.Fields().ByNumber(number)
		n, err := t.number(kind)
		if err != nil {
			return err
		}
		if field == nil || kind == protowire.BytesType && n > uint64(max(0, end-t.read)) {
			return errEncoding
		}
		long := kind == protowire.BytesType && n > pieceBytes && !field.IsMap() &&
			(field.Kind() == protoreflect.MessageKind || field.Kind() == protoreflect.BytesKind)
		if long || field != running || len(t.run) > pieceBytes && !field.IsMap() {
			if err := t.flush(o, running); err != nil {
				return err
			}
		}
		if running = field; long {
			err = t.writeLongField(o, field, int(n))
		} else {
			err = t.appendToRun(tag, kind, n)
		}
		if err != nil {
			return err
		}
	}
	if err := t.flush(o, running); err != nil {
		return err
	}
	if o.last != nil && o.last.IsList() {
		_ = t.out.WriteByte(']')
	}
	return t.out.WriteByte('}')
}

// ReadByte implements io.ByteReader.
func (t *transcoder) ReadByte() (byte, error) {
	t.read++
	return t.in.ReadByte()
}

// number reads what follows a tag: the value of a varint, or the length of any other value.
func (t *transcoder) number(kind protowire.Type) (uint64, error) {
	switch kind {
	case protowire.VarintType, protowire.BytesType:
		return binary.ReadUvarint(t)
	case protowire.Fixed32Type:
		return 4, nil
	case protowire.Fixed64Type:
		return 8, nil
	}
	return 0, errEncoding
}

// appendToRun copies one encoded field from the input to t.run, where short fields collect until they are converted. n
// is the value of a varint, or the length of any other value.
func (t *transcoder) appendToRun(tag uint64, kind protowire.Type, n uint64) error {
	t.run = binary.AppendUvarint(t.run, tag)
	if kind == protowire.VarintType || kind == protowire.BytesType {
		t.run = binary.AppendUvarint(t.run, n)
	}
	if kind == protowire.VarintType {
		return nil
	}
	from := len(t.run)
	t.run = append(t.run, make([]byte, n)...)
	t.read += int(n)
	_, err := io.ReadFull(t.in, t.run[from:])
	return err
}

// flush converts the encoded values of field that have collected in t.run to JSON, with the protobuf library, and
// writes them into the object o.
func (t *transcoder) flush(o *object, field protoreflect.FieldDescriptor) error {
	if len(t.run) == 0 {
		return nil
	}
	m := newMessage(o.of)
	if err := proto.Unmarshal(t.run, m); err != nil {
		return err
	}
	t.run = t.run[:0]
	text, err := t.marshal(m)
	if err != nil {
		return err
	}
	// The text is {"name":value} or {"name":[values]}, or {} if the value is the default.
	_, value, found := bytes.Cut(text[:len(text)-1], []byte(":"))
	if !found {
		return nil
	}
	if value = bytes.TrimSpace(value); field.IsList() {
		value = value[1 : len(value)-1]
	}
	t.begin(o, field)
	_, err = t.out.Write(value)
	return err
}

// writeLongField writes a field of n bytes, which is a message or bytes.
func (t *transcoder) writeLongField(o *object, field protoreflect.FieldDescriptor, n int) error {
	t.begin(o, field)
	if field.Kind() == protoreflect.MessageKind {
		return t.message(field.Message(), n)
	}
	_ = t.out.WriteByte('"')
	text := base64.NewEncoder(base64.StdEncoding, t.out)
	t.read += n
	if _, err := io.CopyN(text, t.in, int64(n)); err != nil {
		return err
	}
	_ = text.Close()
	return t.out.WriteByte('"')
}

// begin writes the separator and name before a value of field.
func (t *transcoder) begin(o *object, field protoreflect.FieldDescriptor) {
	text := ""
	switch {
	case o.last == field && field.IsList():
		_ = t.out.WriteByte(',')
		return
	case o.last != nil && o.last.IsList():
		text = "],"
	case o.last != nil:
		text = ","
	}
	if text += `"` + string(field.Name()) + `":`; field.IsList() {
		text += "["
	}
	_, _ = t.out.WriteString(text)
	o.last = field
}
