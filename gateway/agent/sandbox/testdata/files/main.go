// This program prints the files that it can see, and the results of reading and writing them.
package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
)

func main() {
	err := fs.WalkDir(os.DirFS("/"), ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err == nil {
			fmt.Println(path, d.IsDir(), info.Size())
		}
		return err
	})
	if err != nil {
		fmt.Println(err)
	}
	for _, name := range os.Args[1:] {
		f, err := os.Open(name)
		if err != nil {
			fmt.Println(err, errors.Is(err, fs.ErrNotExist))
			continue
		}
		end, err := f.Seek(-5, io.SeekEnd)
		rest, wrong := io.ReadAll(f)
		first := make([]byte, 5)
		_, failed := f.ReadAt(first, 0)
		fmt.Printf("%s: %q, %q at %d %v\n", name, first, rest, end, errors.Join(err, wrong, failed, f.Close()))
	}
	for range 1000 { // closed descriptors are reused
		b, err := os.ReadFile("/data/words.txt")
		if err != nil || len(b) != 11 {
			fmt.Println(len(b), err)
			return
		}
	}
	fmt.Println(os.WriteFile("/data/words.txt", nil, 0o600))
	fmt.Println(os.WriteFile("/data/new.txt", nil, 0o600))
	useTmp()
}

func useTmp() {
	dir, err := os.MkdirTemp("", "")
	err = errors.Join(err, os.MkdirAll(dir+"/a/b", 0o700))
	for range 1500 { // os.RemoveAll lists a large directory in several batches
		f, wrong := os.CreateTemp(dir+"/a/b", "")
		err = errors.Join(err, wrong, f.Close())
	}
	err = errors.Join(err, os.WriteFile(dir+"/old", []byte("one"), 0o600), os.Rename(dir+"/old", dir+"/a/new"))
	f, wrong := os.OpenFile(dir+"/a/new", os.O_WRONLY|os.O_APPEND, 0)
	_, failed := f.WriteString(" two")
	text, unread := os.ReadFile(dir + "/a/new")
	fmt.Printf("%q %v\n", text, errors.Join(err, wrong, failed, unread, os.RemoveAll(dir)))
	left, err := os.ReadDir("/tmp")
	fmt.Println(len(left), err)
}
