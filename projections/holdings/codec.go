package holdings

import (
	"encoding/binary"
	"errors"
)

var errMalformed = errors.New("a row is malformed")

// A row is a value of the table. Its one method serves for both encoding and decoding, so the two cannot differ.
type row interface{ fields(*codec) }

// A codec appends fields to data or, if it is decoding, takes them from the front of data. Numbers are varints, and
// strings and lists begin with their length.
type codec struct {
	data      []byte
	decoding  bool
	malformed bool
}

func encode(r row) string {
	c := codec{data: make([]byte, 0, 64)}
	r.fields(&c)
	return string(c.data)
}

func decode(value string, r row) error {
	c := codec{data: []byte(value), decoding: true}
	r.fields(&c)
	if c.malformed || len(c.data) > 0 {
		return errMalformed
	}
	return nil
}

func (c *codec) number(v *uint64) {
	if !c.decoding {
		c.data = binary.AppendUvarint(c.data, *v)
		return
	}
	value, n := binary.Uvarint(c.data)
	if n <= 0 {
		c.malformed = true
		return
	}
	*v = value
	c.data = c.data[n:]
}

func (c *codec) time(us *int64) {
	n := uint64(*us)
	c.number(&n)
	*us = int64(n)
}

func (c *codec) flag(v *bool) {
	var n uint64
	if *v {
		n = 1
	}
	c.number(&n)
	*v = n != 0
}

// length returns the length of a string or list, which is n unless the codec is decoding.
func (c *codec) length(n int) int {
	length := uint64(n)
	c.number(&length)
	if c.decoding && length > uint64(len(c.data)) {
		c.malformed = true
		return 0
	}
	return int(length)
}

func (c *codec) text(v *string) {
	n := c.length(len(*v))
	if !c.decoding {
		c.data = append(c.data, *v...)
		return
	}
	*v = string(c.data[:n])
	c.data = c.data[n:]
}

func list[T any](c *codec, items *[]T, field func(*codec, *T)) {
	n := c.length(len(*items))
	if c.decoding {
		*items = make([]T, n)
	}
	for i := range *items {
		field(c, &(*items)[i])
	}
}

// trailing reports whether a row has its optional last fields. That is the value of present unless the codec is decoding.
func (c *codec) trailing(present bool) bool {
	if c.decoding {
		return len(c.data) > 0
	}
	return present
}
