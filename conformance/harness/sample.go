package harness

import (
	"hash/crc32"
	"testing"
)

// Sample returns all cases of a sweep. With -short, as in `make test`, it returns one in every n.
// The name of the test chooses the first one, so that tests with the same cases take different ones.
func Sample[T any](t testing.TB, all []T, n int) []T {
	t.Helper()
	if !testing.Short() {
		return all
	}
	var sample []T
	for i := int(crc32.ChecksumIEEE([]byte(t.Name())) % uint32(max(min(n, len(all)), 1))); i < len(all); i += n {
		sample = append(sample, all[i])
	}
	t.Logf("-short takes %d of %d cases; make whole runs all", len(sample), len(all))
	return sample
}
