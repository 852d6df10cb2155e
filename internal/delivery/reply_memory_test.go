package delivery

import (
	"strings"
	"testing"

	"peregrine/account"
	"peregrine/internal/base/memory"
)

func TestLongReplySubjectsFitTheBudget(t *testing.T) {
	const requests, replyBytes = 1000, 3000
	exporter := account.NewDefinition("A")
	exporter.Exports = []account.Export{{Service: true, Subject: "work"}}
	importer := account.NewDefinition("B")
	importer.Imports = []account.Import{{Service: true, Account: "A", Subject: "work"}}
	h := newHouse(t, exporter, importer)
	h.hub.memory.Resize(4<<20, true)
	service := h.connect("A")
	service.send("SUB work 1\r\n")
	service.sync()
	client := h.connect("B")
	client.send("SUB in.* 1\r\n" + strings.Repeat("PUB work in."+strings.Repeat("r", replyBytes)+" 0\r\n\r\n", requests))
	for range requests {
		service.request()
	}
	held := ExchangeOf(h.accounts["A"]).replies.count.Load() * replyBytes
	if limit := h.hub.memory.Pool(memory.OpenRequests).Limit(); held < limit/2 || held > limit {
		t.Errorf("open requests hold %d bytes, and the limit is %d", held, limit)
	}
}
