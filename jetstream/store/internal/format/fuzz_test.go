package format

import (
	"bytes"
	"testing"
)

func FuzzColumns(f *testing.F) {
	seed := Columns{Offset: []uint32{0, 50}, Subject: []uint32{0, SlotAbsent}, Back: []uint32{0, 1}}
	seed.Names.Add("a")
	f.Add(seed.Append(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		var c Columns
		if c.Decode(bytes.Clone(b)) && (!bytes.Equal(c.Append(nil), b) || c.EncodedSize() != len(b)) {
			t.Fatal("the columns change when they are decoded and encoded")
		}
	})
}

func FuzzChunk(f *testing.F) {
	for _, codec := range []*Codec{{}, {Compress: true}} {
		chunk, place, err := codec.AppendChunk(nil, KindRecords, bytes.Repeat([]byte("record"), 50), 0, Address{})
		if err != nil {
			f.Fatal(err)
		}
		f.Add(chunk, place.Stored)
	}
	f.Fuzz(func(t *testing.T, b []byte, stored uint32) {
		var codec Codec
		want := Place{Stored: stored}
		if len(b) >= ChunkHead { // a valid sum of the head lets the input reach the later checks
			want.Stored %= uint32(len(b) - ChunkHead + 1)
			little.PutUint32(b[8:], want.Stored)
			want.Sum = codec.headSum(b, 0)
			little.PutUint64(b[56:], want.Sum)
		}
		content, _, err := codec.OpenChunk(nil, b, KindRecords, Address{}, want)
		if err == nil && len(content) != int(little.Uint32(b[12:])) {
			t.Fatalf("%d bytes differ from the size in the head", len(content))
		}
	})
}

func FuzzRecord(f *testing.F) {
	f.Add(recordBytes(&Message{Seq: 1, Subject: []byte("a"), Header: []byte("h"), Payload: []byte("p")}, 7))
	f.Fuzz(func(t *testing.T, b []byte) {
		var m Message
		if n := RecordLen(b); n > 0 && RecordOf(b[:n], &m, 7) == nil {
			if again := recordBytes(&m, 7); !bytes.Equal(again, b[:n]) {
				t.Fatal("decoded and encoded is not the same")
			}
		}
	})
}

func recordBytes(m *Message, bind uint64) []byte {
	b := make([]byte, RecordSize(m))
	PutRecord(b, m, bind)
	return b
}
