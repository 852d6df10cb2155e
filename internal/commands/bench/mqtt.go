package bench

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

const groupMQTT = "MQTT"

var mqttScenarios = []*Scenario{
	{Name: "mqtt-qos0", Title: "MQTT, QoS 0, 1 → 1, 128 B", Main: ofFaster, Group: groupMQTT, Sync: syncDefaults, AtLeast: time.Second,
		Doc: "One publisher, one subscriber.", run: mqttFlood{0}.run},
	{Name: "mqtt-qos1", Title: "MQTT, QoS 1 to a kept session, 128 B", Main: ofFaster, Group: groupMQTT, Sync: syncDefaults,
		AtLeast: 2 * time.Second,
		Doc:     "One publisher with up to 1,000 unacknowledged messages, and one subscriber that acknowledges each. mosquitto stores nothing.",
		run:     mqttFlood{1}.run},
	{Name: "mqtt-idle", Title: "MQTT, 9,000 kept sessions", Main: "own_kib_per_conn", Group: groupMQTT, Sync: syncDefaults,
		takes: 15 * time.Second,
		Doc:   "Clients connect, 64 at a time, subscribe to one filter with QoS 1, and stay silent for 3 s.", run: mqttIdle{clients: 9000}.run},
	{Name: "mqtt-wills", Title: "MQTT, 9,000 kept sessions with wills", Main: "time_s", Group: groupMQTT, Sync: syncDefaults,
		takes: 15 * time.Second,
		Doc:   "As mqtt-idle, and each client has a retained will.", run: mqttIdle{clients: 9000, wills: true}.run},
	{Name: "mqtt-retained", Title: "MQTT, retained values for 5,000 exact filters", Main: "time_s", Group: groupMQTT, Sync: syncDefaults,
		takes: 5 * time.Second,
		Doc: "A clean session subscribes with QoS 0, 500 filters in a packet, and gets one value of 128 B for each. " +
			"The mean of five such clients.", run: mqttRetained{5000}.run},
	{Name: "mqtt-retained-cluster", Title: "MQTT, the same with three replicas", Main: "time_s", Group: groupMQTT, Sync: syncDefaults,
		takes: 15 * time.Second,
		Doc:   "As mqtt-retained, on one of three servers. mosquitto is a single server.", replicas: true, run: mqttRetained{5000}.run},
}

// mqttFlood measures messages from one publisher to one subscriber.
type mqttFlood struct{ qos byte }

const (
	mqttTopic   = "bench/data"
	mqttPayload = 128
	mqttBlock   = 250 // messages of one write
	// mqttUnacknowledged and mqttUnderWay bound the messages without a PUBACK, and those that the subscriber has not got.
	mqttUnacknowledged = 1000
	mqttUnderWay       = 16_000
)

// packet returns a PUBLISH. Its payload begins with the number of the message.
func (m mqttFlood) packet() []byte {
	return mqttPacket(mqttPublish|m.qos<<1, mqttString(mqttTopic), make([]byte, 2*m.qos), make([]byte, mqttPayload))
}

func (m mqttFlood) run(r *run) error {
	sub, err := r.dialMQTT("subscriber", m.qos > 0, 256<<10)
	if err == nil {
		err = sub.subscribe(r.Patience, mqttTopic, m.qos)
	}
	if err != nil {
		return err
	}
	pub, err := r.dialMQTT("publisher", false, 64<<10)
	if err != nil {
		return err
	}
	delivered := r.newFlow(mqttUnderWay)
	acknowledged := r.newFlow(mqttUnacknowledged)
	var readers sync.WaitGroup
	var over atomic.Bool
	for _, read := range []func() error{func() error { return m.receive(sub, delivered) },
		func() error { return countAcks(pub, acknowledged) }} {
		readers.Go(func() {
			err := read()
			if !over.Load() {
				r.fail(err)
			}
		})
	}
	defer func() {
		over.Store(true)
		sub.Close()
		pub.Close()
		readers.Wait()
	}()
	r.write(func() error { return m.publish(r, pub, delivered, acknowledged) })
	seen, err := r.measureWarm(delivered)
	if err != nil {
		return err
	}
	r.record(seen, float64(seen.total()), len(m.packet()))
	return r.settle(delivered, acknowledged)
}

func (m mqttFlood) publish(r *run, c *mqttClient, delivered, acknowledged *flow) error {
	one := m.packet()
	block := make([]byte, 0, mqttBlock*len(one))
	for n := uint64(0); !r.stop.Load() && delivered.claim(mqttBlock) && (m.qos == 0 || acknowledged.claim(mqttBlock)); {
		for block = block[:0]; len(block) < cap(block); n++ {
			payload := len(one) - mqttPayload
			binary.LittleEndian.PutUint64(one[payload:], n)
			if m.qos > 0 {
				binary.BigEndian.PutUint16(one[payload-2:], uint16(n%0xffff+1))
			}
			block = append(block, one...)
		}
		if _, err := c.Write(block); err != nil {
			return err
		}
	}
	return nil
}

// receive checks and acknowledges every delivery.
func (m mqttFlood) receive(c *mqttClient, delivered *flow) error {
	var acks []byte
	var got, told uint64
	size := len(m.packet())
	return c.each(size, func(first byte, body []byte) error {
		payload := len(body) - mqttPayload
		if first != mqttPublish|m.qos<<1 || len(body) != size-3 || binary.LittleEndian.Uint64(body[payload:]) != got {
			return fmt.Errorf("message %d is missing, repeated or changed: %02x % .24x", got, first, body)
		}
		got++
		if m.qos > 0 {
			acks = append(acks, mqttPubAck, 2, body[payload-2], body[payload-1])
		}
		return nil
	}, func() (err error) {
		delivered.arrived(got - told)
		told = got
		if len(acks) > 0 {
			_, err = c.Write(acks)
			acks = acks[:0]
		}
		return err
	})
}

func countAcks(c *mqttClient, acknowledged *flow) error {
	var n uint64
	return c.each(4, func(first byte, _ []byte) error {
		n++
		if first != mqttPubAck {
			return fmt.Errorf("the publisher gets a packet %02x", first)
		}
		return nil
	}, func() error {
		acknowledged.arrived(n)
		n = 0
		return nil
	})
}

// mqttIdle measures the time in which clients with kept sessions connect and subscribe, and their memory afterwards.
type mqttIdle struct {
	clients int
	wills   bool
}

// mqttCalm is the time for which the clients are idle before their memory is measured.
const mqttCalm = 3 * time.Second

// mqttDialers is the number of clients that connect at the same time.
const mqttDialers = 64

func (m mqttIdle) run(r *run) error {
	n := max(int(float64(m.clients)*r.Scale), mqttDialers)
	if err := r.allowFiles(n); err != nil {
		return err
	}
	r.Patience *= realPatience
	// The first client is not measured, because the server creates its streams for it.
	if err := m.device(r, 0); err != nil {
		return err
	}
	before, err := r.settledMemory()
	if err != nil {
		return err
	}
	seen, err := r.across(func() error { return m.devices(r, n) })
	if err != nil {
		return err
	}
	if err := r.pause(r.shortened(mqttCalm)); err != nil {
		return err
	}
	after, err := r.settledMemory()
	v := r.values
	v["time_s"] = seen.wall.Seconds()
	v["cpu_us_per_conn"] = float64(seen.exact.Microseconds()) / float64(n)
	r.recordGrowth("kib_per_conn", before, after, float64(n))
	r.recordMemory()
	return err
}

// devices connects the clients from 1 to n.
func (m mqttIdle) devices(r *run, n int) error {
	var next atomic.Int64
	var all sync.WaitGroup
	for range mqttDialers {
		all.Go(func() {
			for k := int(next.Add(1)); k <= n && r.ctx.Err() == nil; k = int(next.Add(1)) {
				if err := m.device(r, k); err != nil {
					r.fail(fmt.Errorf("client %d of %d: %w", k, n, err))
				}
			}
		})
	}
	all.Wait()
	return context.Cause(r.ctx)
}

func (m mqttIdle) device(r *run, k int) error {
	will := ""
	if m.wills {
		will = fmt.Sprintf("devices/%d/status", k)
	}
	c, err := r.dialWithWill(fmt.Sprint("device-", k), will, true, 16)
	if err != nil {
		return err
	}
	return c.subscribe(r.Patience, fmt.Sprintf("devices/%d/set", k), 1)
}
