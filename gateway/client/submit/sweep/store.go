package sweep

import (
	"encoding/binary"
	"errors"
	"io"
	"os"
)

// A Store keeps a list of strings for each of many numbers in a temporary file. Get is safe for concurrent use, but
// not together with Put.
type Store struct {
	file     *os.File
	unlinked bool
	offsets  []int64 // by number; 0 if there is no list
	end      int64
}

// wordBytes is the size of the length that precedes each list, and each string in it.
const wordBytes = 4

// NewStore creates a store in dir, or in the temporary directory if dir is empty. The caller must close it.
func NewStore(dir string) (*Store, error) {
	file, err := os.CreateTemp(dir, ".shardy-sweep-*")
	if err != nil {
		return nil, err
	}
	// Where an open file can be removed, even a killed process leaves nothing behind.
	return &Store{file: file, unlinked: os.Remove(file.Name()) == nil, end: 1}, nil
}

// Put sets or replaces the list with a number.
func (s *Store) Put(number int, texts ...string) error {
	record := make([]byte, wordBytes, 64)
	for _, text := range texts {
		record = binary.LittleEndian.AppendUint32(record, uint32(len(text)))
		record = append(record, text...)
	}
	binary.LittleEndian.PutUint32(record, uint32(len(record)-wordBytes))
	if _, err := s.file.WriteAt(record, s.end); err != nil {
		return err
	}
	for len(s.offsets) <= number {
		s.offsets = append(s.offsets, 0)
	}
	s.offsets[number] = s.end
	s.end += int64(len(record))
	return nil
}

// Add appends content that belongs to no list, and returns it. It stays valid until the store is reset.
func (s *Store) Add(write func(io.Writer) error) (*io.SectionReader, error) {
	w := io.NewOffsetWriter(s.file, s.end)
	if err := write(w); err != nil {
		return nil, err
	}
	size, _ := w.Seek(0, io.SeekCurrent) // That cannot fail.
	s.end += size
	return io.NewSectionReader(s.file, s.end-size, size), nil
}

// Get returns the list with a number, or nil if there is none.
func (s *Store) Get(number int) (texts []string, err error) {
	if number >= len(s.offsets) || s.offsets[number] == 0 {
		return nil, nil
	}
	var size [wordBytes]byte
	if _, err := s.file.ReadAt(size[:], s.offsets[number]); err != nil {
		return nil, err
	}
	record := make([]byte, binary.LittleEndian.Uint32(size[:]))
	if _, err := s.file.ReadAt(record, s.offsets[number]+wordBytes); err != nil {
		return nil, err
	}
	for len(record) > 0 {
		end := wordBytes + binary.LittleEndian.Uint32(record)
		texts = append(texts, string(record[wordBytes:end]))
		record = record[end:]
	}
	return texts, nil
}

// Reset empties the store, and reserves memory for the given number of lists.
func (s *Store) Reset(lists int) {
	s.offsets = make([]int64, lists)
	s.end = 1
}

// Close removes the file.
func (s *Store) Close() error {
	err := s.file.Close()
	if s.unlinked {
		return err
	}
	return errors.Join(err, os.Remove(s.file.Name()))
}
