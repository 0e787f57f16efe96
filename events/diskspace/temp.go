package diskspace

import "os"

// CreateTemp is like [os.CreateTemp], but the file's space is freed by discard, or when the process ends. On Windows, which
// does not remove an open file, a crash leaves the file behind.
func CreateTemp(dir, pattern string) (_ *os.File, discard func(), _ error) {
	file, err := os.CreateTemp(dir, pattern)
	if err != nil {
		return nil, nil, err
	}
	named := os.Remove(file.Name()) != nil
	return file, func() {
		_ = file.Close() // Its content is no longer needed.
		if named {
			_ = os.Remove(file.Name())
		}
	}, nil
}
