package commitlog

import (
	"encoding/binary"
	"fmt"
	"testing"

	"peregrine/internal/testworld/simfs"
)

// readInterleaved writes 16 MiB of records, and returns the cost of reading them. Reader n takes every stride-th record from the nth on,
// like a replica that reloads among that many others.
func readInterleaved(t *testing.T, size, stride, readers int) (calls, bytes int64) {
	var cost readings
	log, _, err := Open(simfs.NewFaulty(simfs.NewMem(), cost.hook), "log", Options{}, Replay{})
	must(t, err)
	log.Start()
	defer log.Close()
	s := newSignal()
	w := log.NewWriter(keeper{s})
	owner := w.Owner(1)
	var positions []Position
	var b Batch
	for len(positions)*size < 16<<20 {
		const records = 64
		for i := range records {
			payload := make([]byte, size)
			binary.LittleEndian.PutUint64(payload, uint64(len(positions)+i))
			b.Add(owner, 1, payload)
		}
		s.append(t, w, &b)
		for i := range records {
			positions = append(positions, b.Position(i))
		}
		s.wait(t, b.End())
		b.Reset()
	}

	cost = readings{}
	for first := range readers {
		reader := log.NewReader()
		for i := first; i < len(positions); i += stride {
			record, _, err := reader.Read(positions[i])
			must(t, err)
			if got := binary.LittleEndian.Uint64(record.Data); got != uint64(i) {
				t.Fatalf("read record %d, want %d", got, i)
			}
		}
	}
	return cost.calls, cost.bytes
}

// The replicas of a server can all reload at once. Together, they must not read the log once for each of them.
func TestReadersSkipDistantRecords(t *testing.T) {
	for _, owners := range []int{30, 300} {
		t.Run(fmt.Sprint(owners), func(t *testing.T) {
			const size, records = 4000, 16 << 20 / 4000
			calls, bytes := readInterleaved(t, size, owners, owners)
			t.Logf("%d transfers, %d MiB", calls, bytes>>20)
			if calls > 2*records || bytes > 6*16<<20 {
				t.Errorf("%d transfers read %d MiB for %d records of 16 MiB in all", calls, bytes>>20, records)
			}
		})
	}
}

func TestReaderReadsNearbyRecordsTogether(t *testing.T) {
	for _, owners := range []int{1, 100} {
		t.Run(fmt.Sprint(owners), func(t *testing.T) {
			calls, _ := readInterleaved(t, 200, owners, 1)
			t.Logf("%d transfers", calls)
			const least = 16 << 20 / windowBytes // fewer would need a larger buffer
			if calls < least || calls > 40 {
				t.Errorf("%d transfers for 16 MiB, want %d to 40", calls, least)
			}
		})
	}
}

func TestReaderNeedsOneTransferForALargeRecord(t *testing.T) {
	const size, owners = 20_000, 5
	const records = 16 << 20 / size / owners
	if calls, _ := readInterleaved(t, size, owners, 1); calls > records*5/4 {
		t.Errorf("%d transfers for about %d records", calls, records)
	}
}

// A new reader knows no earlier record's size.
func TestReaderNeedsOneTransferForItsFirstRecord(t *testing.T) {
	const readers = 20
	const beyondTheEnd = 1 << 20
	if calls, _ := readInterleaved(t, 10_000, beyondTheEnd, readers); calls != readers {
		t.Errorf("%d transfers for %d records", calls, readers)
	}
}
