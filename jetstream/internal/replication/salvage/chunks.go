package salvage

import (
	"encoding/binary"

	"peregrine/internal/seams/peers"
	"peregrine/jetstream/internal/replication/repair"
	"peregrine/jetstream/store"
)

// A message that does not fit into a frame travels in chunks. The leader requests one at a time, so a donor keeps no state, and the
// usual retry covers a lost chunk. The record's checksum verifies the assembled message.

const chunkHeaderBytes = 16

// sendChunk sends the part of a message's record that begins at offset.
func sendChunk(r Replica, to peers.ServerID, m *store.Message, offset uint64) {
	record := store.AppendPatch(nil, m)
	total := uint64(len(record))
	if offset >= total {
		return
	}
	frame := r.Encode(repair.Frame{Kind: repair.SalvageChunk, Seqs: []store.Seq{m.Seq}})
	frame = binary.LittleEndian.AppendUint64(frame, offset)
	frame = binary.LittleEndian.AppendUint64(frame, total)
	r.Send(to, append(frame, record[offset:min(offset+repair.SuppliedMax, total)]...))
}

// takeChunk appends the next chunk of a donor, and ignores any other one. The last chunk completes that donor's answer.
func (g *gathering) takeChunk(from peers.ServerID, body []byte) {
	if len(body) <= chunkHeaderBytes {
		return
	}
	offset := binary.LittleEndian.Uint64(body)
	total := binary.LittleEndian.Uint64(body[8:])
	if offset != uint64(len(g.chunks[from])) || total > store.RecordBytesMax {
		return
	}
	g.chunks[from] = append(g.chunks[from], body[chunkHeaderBytes:]...)
	if uint64(len(g.chunks[from])) < total {
		g.askDonor(from)
		return
	}
	g.answers[from] = &repair.Frame{Last: g.first, Seqs: []store.Seq{g.first}, Records: g.chunks[from]}
	g.complete()
}
