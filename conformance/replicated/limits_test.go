package replicated

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"

	"peregrine/conformance/harness"
)

// The tables in this file set each limit of an account against each request that adds or changes a stream or a consumer. Both
// kinds of servers must give the answers of the tables.
//
// Each cell has an account of its own. The test creates the streams, lowers a limit so that the result of the request would exceed
// it, and sends the request. A cell is the error code of the answer, or "ok". "a|b" is a deliberate difference: nats-server answers
// a, and Peregrine answers b.

// A scope says where a limit applies.
type scope int

const (
	wholeAccount scope = iota // the account has no tiers
	targetTier                // the tier in which the stream or consumer is after the request
	otherTier                 // the other one of the tiers R1 and R3
)

func (s scope) String() string { return [...]string{"account", "tier", "other tier"}[s] }

// A limitRow is a limit, together with the streams that reach it.
type limitRow struct {
	name string
	// lower lowers a limit. An account without tiers counts each byte copies times. nil removes the tier.
	lower    func(l *jwt.JetStreamLimits, copies int64)
	stream   string // configuration of the stream
	content  int    // bytes in the stream
	neighbor string // configuration of another stream with the target's replicas; "": there is none
	crowding int    // bytes in that stream
	consumer string // configuration of the consumer; "": there is none
	sibling  bool   // the stream has another consumer with the target's replicas
	stranger bool   // the stream has another consumer in the other tier
	always   bool   // its cells for the target tier are in each sample
	cells    map[scope]string
}

// A limitColumn is a request. It takes a stream or consumer from one number of replicas to another; from 0, it creates one.
type limitColumn struct {
	name     string
	from, to int
	restores bool
	request  func(c *limitCell) string
}

var streamColumns = []limitColumn{
	{name: "create", to: 3, request: func(c *limitCell) string { return c.code(c.stream("CREATE", c.configured(3))) }},
	{name: "update", from: 1, to: 1, request: func(c *limitCell) string { return c.updated(`"description":"new"`) }},
	{name: "scale up", from: 1, to: 3, request: func(c *limitCell) string { return c.updated("") }},
	{name: "scale down", from: 3, to: 1, request: func(c *limitCell) string { return c.updated("") }},
	{name: "move", from: 1, to: 1, request: func(c *limitCell) string {
		return c.updated(fmt.Sprintf(`"placement":{"tags":["n%d"]}`, (c.leader(theStream)+1)%3))
	}},
	{name: "move by operator", from: 1, to: 1, request: func(c *limitCell) string {
		return c.admin.code(c.call("ACCOUNT.STREAM.MOVE."+c.account.ID+".§", fmt.Sprintf(`{"server":"n%d"}`, c.leader(theStream))))
	}},
	{name: "restore", from: 3, to: 3, restores: true, request: (*limitCell).restored},
}

func storageOf(bytes int64) func(*jwt.JetStreamLimits, int64) {
	return func(l *jwt.JetStreamLimits, copies int64) { l.DiskStorage = bytes * copies }
}

func memoryOf(bytes int64) func(*jwt.JetStreamLimits, int64) {
	return func(l *jwt.JetStreamLimits, copies int64) { l.MemoryStorage = bytes * copies }
}

func oneConsumer(l *jwt.JetStreamLimits, _ int64) { l.Consumer = 1 }
func fewAcks(l *jwt.JetStreamLimits, _ int64)     { l.MaxAckPending = 10 }

const (
	unbounded      = `"max_bytes":-1`
	reserving      = `"max_bytes":10000`
	reservesMemory = `"max_bytes":10000,"storage":"memory"`
)

// The cells are in the order of streamColumns.
var streamRows = []limitRow{
	{name: "no tier", always: true, cells: map[scope]string{
		targetTier: "10120 10120 10120 10120 10120 10120 10120",
		otherTier:  "ok    ok    ok    ok    ok    ok    ok",
	}},
	{name: "streams", lower: func(l *jwt.JetStreamLimits, _ int64) { l.Streams = 1 }, neighbor: unbounded, always: true,
		cells: map[scope]string{
			wholeAccount: "10027 ok    10027 ok    ok    ok    10027",
			targetTier:   "10027 ok    10027 ok    ok    ok    10027",
			otherTier:    "ok    ok    ok    ok    ok    ok    ok",
		}},
	{name: "storage that just fits", lower: storageOf(20_000), stream: reserving, content: 5000, neighbor: reserving, cells: map[scope]string{
		wholeAccount: "ok    ok    ok    ok    ok    ok    ok",
		targetTier:   "ok    ok    ok    ok    ok    ok    ok",
	}},
	{name: "storage for max_bytes", lower: storageOf(19_999), stream: reserving, neighbor: reserving, cells: map[scope]string{
		wholeAccount: "10047 10047 10047 10047 10047 10047 10047",
		targetTier:   "10047 10047 10047 10047 10047 10047 10047",
		otherTier:    "ok    ok    ok    ok    ok    ok    ok",
	}},
	{name: "storage reserved by others", lower: storageOf(10_000), neighbor: reserving, cells: map[scope]string{
		wholeAccount: "10047 ok    10047 ok    ok    ok    10047",
		targetTier:   "10047 ok    10047 ok    ok    ok    10047",
	}},
	{name: "storage used by others", lower: storageOf(10_000), content: 100, neighbor: unbounded, crowding: 40_000, cells: map[scope]string{
		wholeAccount: "ok    ok    ok    ok    ok    ok    10047",
		targetTier:   "ok    ok    ok    ok    ok    ok    10047",
	}},
	{name: "storage for messages", lower: storageOf(10_000), content: 40_000, cells: map[scope]string{
		wholeAccount: "ok    ok    ok    ok    ok    ok    10047",
		targetTier:   "ok    ok    ok    ok    ok    ok    10047",
	}},
	{name: "storage for messages above the bytes of a stream", content: 5000, neighbor: reserving,
		lower: func(l *jwt.JetStreamLimits, _ int64) { l.DiskStorage, l.DiskMaxStreamBytes = 12_000, 4000 }, cells: map[scope]string{
			targetTier: "ok    ok    ok    ok    ok    ok    10047",
		}},
	{name: "memory for max_bytes", lower: memoryOf(19_999), stream: reservesMemory, neighbor: reservesMemory, cells: map[scope]string{
		wholeAccount: "10028 10028 10028 10028 10028 10028 10028",
		targetTier:   "10028 10028 10028 10028 10028 10028 10028",
	}},
	{name: "no memory", lower: memoryOf(0), stream: `"storage":"memory"`, cells: map[scope]string{
		wholeAccount: "10028 ok    10028 ok    ok    ok    10028",
		targetTier:   "10028 ok    10028 ok    ok    ok    10028",
	}},
	{name: "bytes of a stream in files", lower: func(l *jwt.JetStreamLimits, _ int64) { l.DiskMaxStreamBytes = 9999 }, stream: reserving,
		cells: map[scope]string{
			wholeAccount: "10122 10122 10122 10122 10122 10122 10122",
			targetTier:   "10122 10122 10122 10122 10122 10122 10122",
		}},
	{name: "bytes of a stream in memory", lower: func(l *jwt.JetStreamLimits, _ int64) { l.MemoryMaxStreamBytes = 9999 },
		stream: reservesMemory, cells: map[scope]string{
			wholeAccount: "10122 10122 10122 10122 10122 10122 10122",
			targetTier:   "10122 10122 10122 10122 10122 10122 10122",
		}},
	{name: "max_bytes required", lower: func(l *jwt.JetStreamLimits, _ int64) { l.MaxBytesRequired = true }, cells: map[scope]string{
		wholeAccount: "10113 10113 10113 10113 10113 10113 10113",
		targetTier:   "10113 10113 10113 10113 10113 10113 10113",
		otherTier:    "ok    ok    ok    ok    ok    ok    ok",
	}},
	{name: "max_consumers of the stream", lower: oneConsumer, stream: `"max_consumers":2`, cells: map[scope]string{
		wholeAccount: "10026 10026 10026 10026 10026 10026 10026",
		targetTier:   "10026 10026 10026 10026 10026 10026 10026",
	}},
	{name: "consumers", lower: oneConsumer, consumer: `"max_ack_pending":100`, sibling: true, cells: map[scope]string{
		wholeAccount: "ok    ok    ok    ok    ok    ok    ok|10062",
		targetTier:   "ok    ok    ok    ok    ok    ok    ok|10062",
	}},
	{name: "max_ack_pending", lower: fewAcks, consumer: `"max_ack_pending":100`, cells: map[scope]string{
		wholeAccount: "ok    ok    ok    ok    ok    ok    10062",
		targetTier:   "ok    ok    ok    ok    ok    ok    10062",
	}},
}

// The stream of these consumers has three replicas. A consumer moves with its stream, so the table of streams has that column.
var consumerColumns = []limitColumn{
	{name: "create", to: 3, request: (*limitCell).putConsumer},
	{name: "create single", to: 1, request: (*limitCell).putConsumer},
	{name: "create ephemeral", to: 1, request: func(c *limitCell) string {
		return c.code(c.consumer("C", members(c.row.consumer, `"durable_name":"","name":"C"`)))
	}},
	{name: "update", from: 3, to: 3, request: (*limitCell).putConsumer},
	{name: "scale up", from: 1, to: 3, request: (*limitCell).putConsumer},
	{name: "scale down", from: 3, to: 1, request: (*limitCell).putConsumer},
	{name: "restore single", from: 1, to: 1, restores: true, request: (*limitCell).restored},
}

// The cells are in the order of consumerColumns.
var consumerRows = []limitRow{
	{name: "no tier", cells: map[scope]string{
		targetTier: "10120 10120 10120 10120 10120 10120 10062",
		otherTier:  "ok    ok    ok    ok    ok    ok    10120",
	}},
	{name: "consumers", lower: oneConsumer, sibling: true, cells: map[scope]string{
		wholeAccount: "10026 10026 10026 ok    ok    ok    ok|10062",
		targetTier:   "10026 10026 10026 ok    ok    ok    ok|10062",
		otherTier:    "ok    ok    ok    ok    ok    ok    ok",
	}},
	{name: "consumers of the other tier", lower: oneConsumer, stranger: true, always: true, cells: map[scope]string{
		wholeAccount: "10026 10026 10026 ok    ok    ok    ok|10062",
		targetTier:   "ok    ok    ok    ok    ok    ok    ok",
	}},
	{name: "max_ack_pending", lower: fewAcks, consumer: `"max_ack_pending":100`, cells: map[scope]string{
		wholeAccount: "10121 10121 10121 10121 10121 10121 10062",
		targetTier:   "10121 10121 10121 10121 10121 10121 10062",
		otherTier:    "ok    ok    ok    ok    ok    ok    ok",
	}},
}

const sampleOneIn = 12

// TestLimitsOfAccounts checks some rows and a random sample of the other cells, or all cells with SOAK=1.
func TestLimitsOfAccounts(t *testing.T) {
	t.Parallel()
	seed := harness.Seed(t)
	harness.Each(t, func(t *testing.T, seat harness.Seat) {
		table := &limitTable{operated: startOperated(t, seat), seat: seat, slots: make(chan struct{}, 12), sample: rand.New(rand.NewPCG(seed, 0))}
		if seat == harness.Reference {
			table.newTenant(t, roomyLimits(false)).awaitPlacement()
		}
		table.check(t, "stream", streamRows, streamColumns, (*limitCell).prepareStream)
		table.check(t, "consumer", consumerRows, consumerColumns, (*limitCell).prepareConsumer)
		table.running.Wait()
	})
}

type limitTable struct {
	*operated
	seat    harness.Seat
	sample  *rand.Rand
	slots   chan struct{} // bounds the cells that run at once
	running sync.WaitGroup
}

// check starts the cells of one table.
func (l *limitTable) check(t *testing.T, kind string, rows []limitRow, columns []limitColumn, prepare func(*limitCell)) {
	for _, row := range rows {
		for _, where := range []scope{wholeAccount, targetTier, otherTier} {
			for i, want := range strings.Fields(row.cells[where]) {
				if (!row.always || where != targetTier) && os.Getenv("SOAK") == "" && l.sample.IntN(sampleOneIn) != 0 {
					continue
				}
				if reference, own, differs := strings.Cut(want, "|"); differs && l.seat == harness.Reference {
					want = reference
				} else if differs {
					want = own
				}
				l.slots <- struct{}{}
				l.running.Go(func() {
					defer func() { <-l.slots }()
					t.Run(fmt.Sprint(kind, ",", row.name, ",", where, ",", columns[i].name), func(t *testing.T) {
						c := &limitCell{tenant: l.newTenant(t, roomyLimits(where != wholeAccount)), row: row, column: columns[i], where: where}
						prepare(c)
						c.equal(want, c.run())
					})
				})
			}
		}
	}
}

// A limitCell is one cell at work.
type limitCell struct {
	*tenant
	row    limitRow
	column limitColumn
	where  scope

	restoreRequest string
	archive        []byte
}

func (c *limitCell) prepareStream() {
	if c.row.neighbor != "" {
		neighbor := c.other("n")
		neighbor.create(members(c.row.neighbor, replicas(c.column.to)))
		neighbor.store(c.row.crowding)
	}
	if c.column.from == 0 {
		return
	}
	c.create(c.configured(c.column.from))
	c.current() // a nats-server that creates its replica after the limits have changed removes the stream
	c.store(c.row.content)
	if c.row.consumer != "" {
		c.durable("C", c.row.consumer)
	}
	if c.row.sibling {
		c.durable("D", "")
	}
}

func (c *limitCell) prepareConsumer() {
	c.create("")
	c.current()
	if c.row.sibling {
		c.durable("D", replicas(c.column.to))
	}
	if c.row.stranger {
		c.durable("D", replicas(otherReplicas(c.column.to)))
	}
	if c.column.from != 0 {
		c.durable("C", members(c.row.consumer, replicas(c.column.from)))
	}
}

// run lowers the limit and returns the outcome of the request.
func (c *limitCell) run() string {
	if c.column.restores {
		c.restoreRequest, c.archive = c.backUp()
		c.remove()
	}
	limits := roomyLimits(c.where != wholeAccount)
	name := fmt.Sprint("R", c.column.to)
	if c.where == otherTier {
		name = fmt.Sprint("R", otherReplicas(c.column.to))
	}
	switch tier := limits.JetStreamTieredLimits[name]; {
	case c.where == wholeAccount:
		c.row.lower(&limits.JetStreamLimits, int64(c.column.to))
	case c.row.lower == nil:
		delete(limits.JetStreamTieredLimits, name)
	default:
		c.row.lower(&tier, 1)
		limits.JetStreamTieredLimits[name] = tier
	}
	c.setLimits(limits)
	defer c.other("n").remove()
	defer c.remove()
	return c.column.request(c)
}

func (c *limitCell) configured(n int) string { return members(c.row.stream, replicas(n)) }

func (c *limitCell) updated(change string) string {
	return c.code(c.stream("UPDATE", members(c.configured(c.column.to), change)))
}

func (c *limitCell) putConsumer() string {
	return c.code(c.consumer("C", members(c.row.consumer, replicas(c.column.to), `"description":"new"`)))
}

// restored returns the code of the first refusal: of the request, or of the archive.
func (c *limitCell) restored() string {
	a := c.ask("STREAM.RESTORE.§", c.restoreRequest)
	subject := a.get("deliver_subject")
	for _, chunk := range [][]byte{c.archive, nil} {
		if a.get("error") == "-" {
			var m *nats.Msg
			c.await("an answer to a chunk", func() (err error) {
				// A nats-server may name the subject before the client's server knows it.
				if m, err = c.nc.Request(subject, chunk, *patience); !errors.Is(err, nats.ErrNoResponders) {
					c.must(err)
				}
				return err
			})
			if len(m.Data) > 0 {
				a = m.Data
			}
		}
	}
	c.Log(a.get("error.description"))
	return strings.Replace(a.get("error.err_code"), "-", "ok", 1)
}

// code returns the error code of the answer to a request, or "ok".
func (p probe) code(m *nats.Msg) string {
	p.Helper()
	a, err := p.request(m)
	p.must(err)
	if a.Error.Code == 0 {
		return "ok"
	}
	p.Log(a.Error.Description)
	return fmt.Sprint(a.Error.Code)
}

// store publishes a message of that size, unless it is 0.
func (p probe) store(bytes int) {
	p.Helper()
	if bytes > 0 {
		p.publish("a", strings.Repeat("x", bytes))
		p.current() // a follower counts the bytes when it has stored them
	}
}

func replicas(n int) string { return fmt.Sprint(`"num_replicas":`, n) }

// otherReplicas turns 1 into 3, and 3 into 1.
func otherReplicas(n int) int { return 4 - n }

// members joins the parts of a configuration that are not empty.
func members(parts ...string) string {
	return strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), ",")
}
