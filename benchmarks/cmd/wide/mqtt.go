package main

import (
	"errors"
	"fmt"
	"sync/atomic"

	mqtt "github.com/eclipse/paho.mqtt.golang"
)

var mqttWorkloads = []workload{
	{"mqtt", 100, devices, "n MQTT clients with sessions: connect, publishes of each QoS, retained messages, resume"},
}

func finish(t mqtt.Token) {
	if !t.WaitTimeout(patience) {
		check(errors.New("timeout: an MQTT packet"))
	}
	check(t.Error())
}

func devices(r *run) {
	address := nth("127.0.0.1:", freePort())
	r.conf = fmt.Sprintf("mqtt { listen: %q }", address)
	r.jet("")
	var got atomic.Int64
	clients := make([]mqtt.Client, r.n)
	leave := func() {
		for _, c := range clients {
			if c != nil {
				c.Disconnect(1000)
			}
		}
	}
	r.cleanups = append(r.cleanups, leave)
	connect := func(i int) {
		o := mqtt.NewClientOptions().AddBroker("tcp://" + address).SetClientID(nth("device-", i))
		o.SetCleanSession(false).SetAutoReconnect(false).SetDefaultPublishHandler(func(mqtt.Client, mqtt.Message) { got.Add(1) })
		clients[i] = mqtt.NewClient(o)
		finish(clients[i].Connect())
	}
	// deliveries measures n calls of f that each cause one delivery.
	deliveries := func(phase string, n int, f func(i int)) {
		r.measure(phase, func() int {
			first := got.Load()
			done := r.parallel(n, 16, f)
			r.await("deliveries", func() bool { return got.Load()-first >= int64(done) })
			return done
		})
	}
	r.build("connect", func() int { return r.parallel(r.n, 8, connect) })
	r.build("subscribe", func() int {
		return r.parallel(r.n, 8, func(i int) { finish(clients[i].Subscribe(nth("device/", i)+"/+", 2, nil)) })
	})
	for qos, n := range []int{10_000, 3000, 1000} {
		deliveries(nth("qos", qos), n, func(i int) {
			finish(clients[i%r.n].Publish(nth("device/", scatter(i, r.n))+"/command", byte(qos), false, body(i, 128)))
		})
	}
	deliveries("from-nats", 10_000, func(i int) { check(r.nc.Publish(nth("device.", i%r.n)+".command", body(i, 128))) })
	r.build("retain", func() int {
		return r.parallel(10*r.n, 16, func(i int) { finish(clients[i%r.n].Publish(nth("state/", i), 1, true, body(i, 128))) })
	})
	deliveries("retained", r.n, func(i int) { finish(clients[i].Subscribe(nth("state/", i), 0, nil)) })
	leave()
	r.build("resume", func() int { return r.parallel(r.n, 8, connect) })
}
