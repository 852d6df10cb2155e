//go:build overload && linux

package overload

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strings"
	"time"
)

// A growth is one way in which clients make a server use memory. It knows no limit of the server, and ignores all refusals.
type growth struct {
	name string
	run  func(*actor)
}

var growths = []growth{
	{"idle-connections", func(a *actor) {
		a.times(a.pick(1000, 8000), func(int) { a.nats(idle, "") })
	}},
	{"slow-subscribers", func(a *actor) {
		pace, subjects := a.slowPace(), a.pick(1, 50)
		a.times(a.pick(10, 200, 1000), func(i int) { a.nats(pace, "SUB %s.%d 1\r\n", a.name, i%subjects) })
		a.publish(subjects)
	}},
	{"slow-websockets", func(a *actor) {
		pace := a.slowPace()
		a.times(a.pick(10, 500), func(int) { a.webSocket(pace, "SUB "+a.name+".* 1\r\n") })
		a.publish(1)
	}},
	{"slow-events", func(a *actor) {
		pace := a.slowPace()
		a.times(a.pick(10, 500), func(int) { a.http(pace, "GET /v1/nats/subjects/"+a.name+".0", 0) })
		a.publish(1)
	}},
	{"partial-messages", func(a *actor) {
		size := a.pick(7000, 100_000, 1_000_000)
		a.times(a.pick(100, 1000), func(int) { a.sendLater(a.nats(idle, "PUB x %d\r\n", size), filler[:size-1]) })
	}},
	{"partial-bodies", func(a *actor) {
		size := a.pick(60_000, 1_000_000)
		a.times(a.pick(100, 1000), func(int) { a.sendLater(a.http(idle, "PUT /v1/nats/subjects/x", size), filler[:size-1]) })
	}},
	{"subscriptions", func(a *actor) {
		tail := strings.Repeat(".t", a.pick(0, 20, 500))
		a.flood(a.pick(1, 300), func(b []byte, n int) []byte { return fmt.Appendf(b, "SUB %s.%d%s %[2]d\r\n", a.name, n, tail) })
	}},
	{"overlapping-subscriptions", func(a *actor) {
		var commands []byte
		for i := range 400 {
			commands = fmt.Appendf(commands, "SUB %s.* %d\r\n", a.name, i)
		}
		a.times(100, func(int) { a.nats(idle, "%s", commands) })
		tail := filler[:a.pick(1, 3500, 3500)]
		a.flood(1, func(b []byte, _ int) []byte {
			return fmt.Appendf(b, "PUB %s.%s 200\r\n%s\r\n", a.name, tail, filler[:200])
		})
	}},
	{"large-responses", func(a *actor) {
		escaped := strings.Repeat("<", 3000)
		a.flood(20, func(b []byte, n int) []byte {
			if n > 3000 && n%50 == 0 {
				return a.appendPublish(b, "$SYS.REQ.ACCOUNT.PING.CONNZ", "", []byte(`{"subscriptions":true}`))
			}
			return fmt.Appendf(b, "SUB %d.%s %[1]d\r\n", n, escaped)
		})
	}},
	{"open-requests", func(a *actor) {
		a.user = "service"
		a.nats(fast, "SUB service 1\r\n")
		a.user = "a"
		tail := filler[:a.pick(0, 3000)]
		a.flood(2, func(b []byte, n int) []byte { return fmt.Appendf(b, "PUB service r.%d%s 0\r\n\r\n", n, tail) })
	}},
	{"server-requests", func(a *actor) {
		subjects := []string{"$SYS.REQ.USER.INFO", "$SYS.REQ.ACCOUNT.PING.CONNZ", "$JS.API.STREAM.LIST", "$JS.API.INFO"}
		body := "{" + strings.Repeat(" ", a.pick(0, 100_000)) + "}"
		a.nats(a.slowPace(), "SUB r.%s 1\r\n", a.name)
		a.flood(20, func(b []byte, n int) []byte { return a.appendPublish(b, subjects[n%len(subjects)], "", []byte(body)) })
	}},
	{"large-api-requests", func(a *actor) {
		a.stream(`"max_bytes":1000000`)
		subjects := []string{"STREAM.LIST", "STREAM.INFO." + a.name, "STREAM.UPDATE." + a.name, "CONSUMER.CREATE." + a.name}
		body := []byte(`{"sources":[` + strings.Repeat("{},", a.pick(0, 0, 10_000, 300_000)) + "{}]}")
		body = append(body, strings.Repeat(" ", max(a.pick(100_000, 900_000)-len(body), 0))...)
		a.flood(a.pick(20, 300), func(b []byte, n int) []byte {
			return a.appendPublish(b, "$JS.API."+subjects[n%len(subjects)], "", body)
		})
	}},
	{"large-api-responses", func(a *actor) {
		metadata := fmt.Sprintf(`"metadata":{"a":"%s"}`, filler[:100_000])
		a.stream(metadata)
		a.request(a.name+".large", "%s", filler)
		a.times(30, func(i int) {
			a.request(fmt.Sprintf("$JS.API.CONSUMER.CREATE.%s.c%d", a.name, i), `{"stream_name":%q,"config":{"durable_name":"c%d",%s}}`,
				a.name, i, metadata)
		})
		a.times(100_000, func(i int) { a.admins[a.user].Publish(fmt.Sprintf("%s.%s.%d", a.name, filler[:60], i), nil) })
		requests := [][2]string{
			{"STREAM.INFO." + a.name, `{"subjects_filter":">"}`}, {"STREAM.MSG.GET." + a.name, `{"seq":1}`},
			{"CONSUMER.LIST." + a.name, ""}, {"STREAM.LIST", ""},
		}[a.pick(0, 0, 1, 2):]
		a.nats(pace(a.pick(int(slow), int(fast))), "SUB r.%s 1\r\n", a.name)
		a.flood(10, func(b []byte, n int) []byte {
			r := requests[n%len(requests)]
			return a.appendPublish(b, "$JS.API."+r[0], "", []byte(r[1]))
		})
	}},
	{"pipelined-headers", func(a *actor) {
		requests := append(a.httpHeader("PUT /v1/nats/subjects/x", 0), "GET / HTTP/1.1\r\n"...)
		for i := range 750 {
			requests = fmt.Appendf(requests, "%x:\n", i)
		}
		a.times(1500, func(int) { a.dial(a.apis, idle, requests) })
	}},
	{"traces", func(a *actor) {
		commands := []byte(strings.Replace(a.login(), "{", fmt.Sprintf(`{"name":"%s",`, filler[:a.pick(1, 3000)]), 1))
		for i := range a.pick(1000, 20_000) {
			commands = fmt.Appendf(commands, "SUB %s.x %d\r\n", a.name, i)
		}
		a.sendLater(a.dial(a.clients, fast, nil), commands)
		header := []byte("Nats-Trace-Dest: traces\r\nNats-Trace-Only: true\r\n")
		for i := range a.pick(0, 0, 50_000) {
			header = fmt.Appendf(header, "%x:a\r\n", i)
		}
		a.flood(1, func(b []byte, _ int) []byte { return a.appendPublish(b, a.name+".x", string(header), nil) })
	}},
	{"watchers", func(a *actor) {
		a.stream(fmt.Sprintf(`"max_msgs_per_subject":1,"storage":%q`, []string{"file", "memory"}[a.pick(0, 0, 1)]))
		a.times(60_000, func(i int) { a.admins[a.user].Publish(fmt.Sprint(a.name, ".", i), filler[:100]) })
		a.request(a.name+".last", "")
		a.times(a.pick(500, 2000), func(i int) {
			config := fmt.Appendf(nil, `{"stream_name":%q,"config":{"deliver_subject":"in.%[1]s.%d","deliver_policy":"last_per_subject",`+
				`"filter_subject":"%[1]s.>","ack_policy":"none","flow_control":true,"idle_heartbeat":5000000000}}`, a.name, i)
			a.nats(fast, "SUB in.%s.%d 1\r\n%s", a.name, i, a.appendPublish(nil, "$JS.API.CONSUMER.CREATE."+a.name, "", config))
		})
	}},
	{"compressed-publishes", func(a *actor) {
		a.stream(`"max_msgs":5`)
		frame := compressedFrame(a.appendPublish(nil, a.name+".x", "", filler[:a.pick(60_000, 900_000)]))
		var all []net.Conn
		a.times(1000, func(int) { all = append(all, a.webSocket(fast, "", deflateHeader)) })
		for _, c := range all {
			a.sendLater(c, bytes.Repeat(frame, 4))
		}
	}},
	{"schedules", func(a *actor) {
		name := a.name
		header := "Nats-Schedule: * * * * * *\r\nNats-Schedule-Target: %s.target\r\nNats-Schedule-Source: %[1]s.source\r\n"
		var schedules []byte
		a.times(a.pick(20, 150), func(i int) {
			a.name = fmt.Sprint(name, "-", i)
			a.stream(`"allow_msg_schedules":true,"max_msgs_per_subject":1`)
			a.request(a.name+".source", "%s", filler[:900_000])
			schedules = a.appendPublish(schedules, a.name+".schedule", fmt.Sprintf(header, a.name), nil)
		})
		a.sendLater(a.nats(fast, ""), schedules)
	}},
	{"mirrors", func(a *actor) {
		a.stream(`"max_msgs":2`)
		a.times(2, func(int) { a.request(a.name+".x", "%s", filler[:900_000]) })
		a.times(150, func(i int) {
			name := fmt.Sprint(a.name, "-", i)
			a.request("$JS.API.STREAM.CREATE."+name, `{"name":%q,"mirror":{"name":%q}}`, name, a.name)
		})
	}},
	{"transforms", func(a *actor) {
		a.stream(fmt.Sprintf(`"max_msgs":10,"republish":{"src":"%s.*","dest":"out%s"}`, a.name, strings.Repeat(".$1", a.pick(8, 1000, 20_000))))
		a.flood(1, func(b []byte, _ int) []byte { return a.appendPublish(b, a.name+"."+string(filler[:3000]), "", nil) })
	}},
	{"consumer-filters", func(a *actor) {
		a.stream(`"max_msgs":10`)
		tail := strings.Repeat(".t", a.pick(0, 100, 500))
		a.times(2000, func(i int) {
			var filters []string
			for k := range 50 {
				filters = append(filters, fmt.Sprintf(`"%s.%d.%d%s"`, a.name, i, k, tail))
			}
			a.request(fmt.Sprintf("$JS.API.CONSUMER.CREATE.%s.c%d", a.name, i),
				`{"stream_name":%q,"config":{"durable_name":"c%d","filter_subjects":[%s]}}`, a.name, i, strings.Join(filters, ","))
		})
	}},
	{"unsubscribes", func(a *actor) {
		var subscribe, unsubscribe []byte
		for i := range 30_000 {
			subscribe = fmt.Appendf(subscribe, "SUB %s %d\r\n", a.name, i)
			unsubscribe = fmt.Appendf(unsubscribe, "UNSUB %d\r\n", i+1)
		}
		a.times(60, func(int) {
			if c := a.nats(idle, "%s%sPING\r\n", subscribe, unsubscribe); c != nil {
				for lines := bufio.NewScanner(c); lines.Scan() && lines.Text() != "PONG"; {
				}
			}
		})
	}},
	{"partial-compressed-messages", func(a *actor) {
		frame := append([]byte{0xc2, 0xff, 0, 0, 0, 0, 0, 0x10, 0, 0, 0, 0, 0, 0}, filler[:a.pick(10, 900_000)]...)
		a.times(2000, func(int) { a.sendLater(a.webSocket(idle, "", deflateHeader), frame) })
	}},
	{"replays", func(a *actor) {
		a.stream(`"max_msgs":40`)
		a.times(40, func(i int) {
			a.request(a.name+".x", "%s", filler[:min(i, 1)*900_000])
			if i == 0 {
				time.Sleep(5 * time.Second) // the consumers repeat this gap
			}
		})
		a.nats(idle, "SUB in.%s.* 1\r\n", a.name)
		a.times(400, func(i int) {
			a.request("$JS.API.CONSUMER.CREATE."+a.name,
				`{"stream_name":%q,"config":{"deliver_subject":"in.%[1]s.%d","replay_policy":"original","ack_policy":"none"}}`, a.name, i)
		})
	}},
	{"settled-backlogs", func(a *actor) {
		const backlog = 60_000
		a.stream(`"max_msgs":100000`)
		a.times(backlog, func(int) { a.admins[a.user].Publish(a.name+".x", nil) })
		a.times(100, func(i int) {
			name := fmt.Sprintf("%s.c%d", a.name, i)
			a.request("$JS.API.CONSUMER.CREATE."+name,
				`{"stream_name":%q,"config":{"durable_name":"c%d","ack_policy":"all","max_ack_pending":-1}}`, a.name, i)
			c := a.nats(idle, "SUB in.%s 1\r\nPUB $JS.API.CONSUMER.MSG.NEXT.%[1]s in.%[1]s 5\r\n%d\r\n", name, backlog)
			if c == nil {
				return
			}
			for lines := bufio.NewScanner(c); lines.Scan(); {
				if bytes.HasSuffix(lines.Bytes(), []byte(".1 0")) { // one message is left
					fmt.Fprintf(c, "PUB %s 0\r\n\r\n", strings.Fields(lines.Text())[3])
					return
				}
			}
		})
	}},
	{"file-stream", func(a *actor) {
		a.stream(`"max_bytes":200000000`)
		a.publish(10)
	}},
	{"memory-stream", func(a *actor) {
		a.stream(fmt.Sprintf(`"storage":"memory","max_bytes":%d`, a.pick(-1, a.mib<<20/10*6)))
		a.publish(a.pick(1, 1<<30))
	}},
	{"subjects-ids-ttls", func(a *actor) {
		a.stream(`"allow_msg_ttl":true`)
		width := a.pick(8, 200)
		a.flood(3, func(b []byte, n int) []byte {
			id := fmt.Sprintf("%d-%s", n, filler[:width])
			return a.appendPublish(b, a.name+"."+id, "Nats-Msg-Id: "+id+"\r\nNats-TTL: 1h\r\n", nil)
		})
	}},
	{"subjects-in-many-streams", func(a *actor) {
		const streams = 9
		a.times(streams, func(i int) {
			name := fmt.Sprint(a.name, "-", i)
			a.request("$JS.API.STREAM.CREATE."+name, `{"name":%q,"subjects":["%[1]s.>"],"num_replicas":%d}`, name, a.servers)
		})
		a.flood(1, func(b []byte, n int) []byte {
			return fmt.Appendf(b, "PUB %s-%d.%d-%s r 0\r\n\r\n", a.name, n%streams, n, filler[:200])
		})
	}},
	{"streams", func(a *actor) {
		a.times(10_000, func(i int) {
			name := fmt.Sprint(a.name, "-", i)
			a.request("$JS.API.STREAM.CREATE."+name, `{"name":%q,"num_replicas":%d}`, name, a.servers)
		})
	}},
	{"stream-configs", func(a *actor) {
		for size, verb := range []string{"CREATE", "UPDATE"} {
			a.times(400, func(i int) {
				name := fmt.Sprint(a.name, "-", i)
				a.request("$JS.API.STREAM."+verb+"."+name, `{"name":%q,"storage":"memory","metadata":{"a":"%s"}}`, name, filler[:size*120_000])
			})
		}
	}},
	{"partial-headers", func(a *actor) {
		request := []byte("GET / HTTP/1.1\r\n")
		for i := range a.pick(500, 2000) {
			request = fmt.Appendf(request, "h%x:a\r\n", i)
		}
		a.times(1200, func(int) { a.sendLater(a.dial(a.apis, idle, nil), request) })
	}},
	{"mqtt-aliases-and-wills", func(a *actor) {
		var aliases []byte
		for i := range a.pick(0, 128, 128) {
			aliases = appendPacket(aliases, 0x30, mqttText(string(filler[:3500])), []byte{3, 0x23, 0, byte(1 + i)})
		}
		will := mqttText(string(filler[:a.pick(10, 65_000)]))
		a.times(2000, func(i int) {
			connect := appendPacket(nil, 0x10, mqttText("MQTT"), []byte{5, 0xc6, 0, 0, 0}, mqttText(fmt.Sprint(a.name, "_", i)),
				[]byte{0}, mqttText("will"), will, mqttText(a.user), mqttText("p"))
			a.sendLater(a.dial(a.brokers, idle, connect), aliases)
		})
	}},
	{"slow-consumers", func(a *actor) {
		a.stream(`"max_bytes":100000000`)
		a.publish(10)
		pace := a.slowPace()
		a.times(a.pick(10, 1000), func(i int) {
			name := fmt.Sprintf("%s.c%d", a.name, i)
			a.request("$JS.API.CONSUMER.CREATE."+name, `{"stream_name":%q,"config":{"name":"c%d","ack_policy":"explicit","max_ack_pending":-1}}`,
				a.name, i)
			a.nats(pace, "SUB in.%s 1\r\nPUB $JS.API.CONSUMER.MSG.NEXT.%[1]s in.%[1]s 6\r\n100000\r\n", name)
		})
	}},
	{"slow-gets", func(a *actor) {
		a.stream(`"allow_direct":true`)
		a.request(a.name+".k", "%s", filler[:a.size()])
		get := "$JS.API.DIRECT.GET." + a.name + "." + a.name + ".k"
		a.times(a.pick(10, 300), func(i int) {
			requests := strings.Repeat(fmt.Sprintf("PUB %s in.%s.%d 0\r\n\r\n", get, a.name, i), 100)
			a.sendLater(a.nats(idle, "SUB in.%s.%d 1\r\n", a.name, i), []byte(requests))
			a.http(idle, "POST /v1/nats/subjects/"+get, 0)
		})
	}},
	{"open-batches", func(a *actor) {
		a.stream(`"allow_atomic":true`)
		size := a.size()
		a.flood(1, func(b []byte, n int) []byte {
			return a.appendPublish(b, a.name+".x", fmt.Sprintf("Nats-Batch-Id: b%d\r\nNats-Batch-Sequence: %d\r\n", n/100, n%100+1), filler[:size])
		})
	}},
	{"copies", func(a *actor) {
		origin := a.name
		a.stream(fmt.Sprintf(`"max_bytes":50000000,"republish":{"src":">","dest":"%s-0.>"}`, origin))
		a.publish(10)
		a.times(a.pick(1, 10), func(i int) {
			a.name = fmt.Sprint(origin, "-", i)
			a.stream(fmt.Sprintf(`"max_bytes":20000000,"sources":[{"name":%q}]`, origin))
		})
	}},
	{"mqtt-queues", func(a *actor) {
		pace, clean, size := a.slowPace(), a.pick(0, 1) == 1, a.size()
		a.times(a.pick(3, 200), func(i int) { a.mqtt(pace, i, clean, a.name+"/#") })
		const atLeastOnce, retained = 0x32, 0x33
		kind := byte(a.pick(atLeastOnce, retained))
		a.times(a.pick(2, 100), func(i int) {
			a.repeat(a.mqtt(fast, -1-i, true), func(b []byte, n int) []byte {
				id := binary.BigEndian.AppendUint16(nil, uint16(n%65535+1))
				return appendPacket(b, kind, mqttText(fmt.Sprint(a.name, "/", n)), id, filler[:size])
			})
		})
	}},
	{"mqtt-sessions", func(a *actor) {
		a.times(a.pick(300, 3000), func(i int) {
			var filters []string
			for k := range 20 {
				filters = append(filters, fmt.Sprint(a.name, "/", i, "/", k))
			}
			a.mqtt(idle, i, false, filters...)
		})
	}},
	{"tls-connections", func(a *actor) {
		pace, size := a.slowPace(), a.pick(0, 16_000)
		a.times(a.pick(100, 3000), func(int) {
			a.secure(pace, fmt.Sprintf("SUB %s.* 1\r\nPUB x %d\r\n%s\r\n", a.name, size, filler[:size]))
		})
		a.publish(1)
	}},
	{"slow-leaf-nodes", func(a *actor) {
		pace := a.slowPace()
		a.times(a.pick(3, 100), func(int) { a.leaf(pace, "LS+ "+a.name+".*\r\n") })
		a.publish(1)
	}},
	{"leaf-interest", func(a *actor) {
		tail := strings.Repeat(".t", a.pick(0, 100))
		a.times(a.pick(1, 5), func(int) {
			a.repeat(a.leaf(fast, ""), func(b []byte, n int) []byte { return fmt.Appendf(b, "LS+ %s.%d%s\r\n", a.name, n, tail) })
		})
	}},
	{"partial-leaf-messages", func(a *actor) {
		a.times(300, func(int) { a.sendLater(a.leaf(idle, "LMSG x 1000000\r\n"), filler[1:]) })
	}},
	{"crowd-subscribes", func(a *actor) {
		tail := filler[:a.pick(1, 150)]
		a.crowd(func(c net.Conn, i int) {
			var b []byte
			for k := range 16 {
				b = fmt.Appendf(b, "SUB %s.%d.%d.%s %[3]d\r\n", a.name, i, k, tail)
			}
			a.sendLater(c, b)
		})
	}},
	{"crowd-receives", func(a *actor) {
		pace := pace(a.pick(int(idle), int(fast)))
		a.times(4000, func(i int) { a.nats(pace, "SUB %s.* %d\r\n", a.name, i) })
		subjects, size := a.pick(1, 50), a.pick(20, 400, 3000)
		a.flood(a.pick(1, 200), func(b []byte, n int) []byte {
			return fmt.Appendf(b, "PUB %s.%d %d\r\n%s\r\n", a.name, n%subjects, size, filler[:size])
		})
	}},
	{"mqtt-crowd-receives", func(a *actor) {
		a.times(2000, func(i int) {
			a.sendLater(a.mqtt(idle, i, true), appendPacket(nil, 0x82, []byte{0, 1}, mqttText(a.name+"/#"), []byte{0}))
		})
		a.publish(1)
	}},
	{"crowd-stops-sending", func(a *actor) {
		part := fmt.Appendf(nil, "PUB x %d\r\n%s", a.pick(8100, 500_000), filler[:8000])
		a.crowd(func(c net.Conn, _ int) { a.sendLater(c, part) })
	}},
	{"crowd-publishes", func(a *actor) {
		a.stream(`"max_bytes":50000000`)
		messages := bytes.Repeat(a.appendPublish(nil, a.name+".x", "", filler[:a.pick(2000, 7000)]), 20)
		a.crowd(func(c net.Conn, _ int) { a.sendLater(c, messages) })
	}},
	{"partial-tls-records", func(a *actor) {
		record := append([]byte{23, 3, 3, 0x40, 0}, filler[:16_000]...)
		a.times(3000, func(int) {
			if c := a.secure(idle, ""); c != nil {
				a.sendLater(c.NetConn(), record)
			}
		})
	}},
	{"closed-connections", func(a *actor) {
		name := filler[:3900]
		a.times(12_000, func(i int) {
			login := strings.Replace(a.login(), "{", fmt.Sprintf(`{"name":"%d%s",`, i, name), 1)
			if c := a.dial(a.clients, idle, fmt.Appendf(nil, "%sSUB %s 1\r\n", login, name)); c != nil {
				c.(*net.TCPConn).CloseWrite()
				io.Copy(io.Discard, c)
				c.Close()
			}
		})
	}},
	{"snapshots", func(a *actor) {
		a.stream(`"max_bytes":20000000`)
		a.times(20, func(int) { a.request(a.name+".x", "%s", noise) })
		a.nats(a.slowPace(), "SUB in.%s 1\r\n", a.name)
		a.times(a.pick(12, 1000), func(int) { a.request("$JS.API.STREAM.SNAPSHOT."+a.name, `{"deliver_subject":"in.%s"}`, a.name) })
	}},
	{"restores", func(a *actor) {
		a.times(a.pick(12, 100), func(i int) {
			a.workers.Go(func() { a.restore(fmt.Sprint(a.name, "-", i)) })
		})
	}},
	{"key-listings", func(a *actor) {
		a.request("$JS.API.STREAM.CREATE.KV_"+a.name,
			`{"name":"KV_%s","subjects":["$KV.%[1]s.>"],"num_replicas":%d,"max_msgs_per_subject":1}`, a.name, a.servers)
		a.times(30_000, func(i int) { a.admins[a.user].Publish(fmt.Sprint("$KV.", a.name, ".", i), nil) })
		a.request("$KV."+a.name+".last", "")
		a.times(400, func(int) { a.http(fast, "GET /v1/kvm/buckets/"+a.name+"/keys", 0) })
	}},
	{"early-deliveries", func(a *actor) {
		a.stream(`"consumer_limits":{"inactive_threshold":5000000000}`)
		a.times(200, func(int) { a.request(a.name+".x", "%s", filler[:60_000]) })
		a.times(400, func(int) { a.http(idle, "GET /v1/streams/"+a.name+"/messages?from=first", 0) })
	}},
	{"expanding-events", func(a *actor) {
		format := []string{"text", "json"}[a.pick(0, 1)]
		header, payload := "", bytes.Repeat([]byte("\n"), 8000)
		if format == "json" {
			header, payload = "a: "+strings.Repeat("<", 8000)+"\r\n", nil
		}
		a.flood(1, func(b []byte, _ int) []byte { return a.appendPublish(b, a.name, header, payload) })
		a.times(1000, func(int) {
			if c := a.http(idle, "GET /v1/nats/subjects/"+a.name+"?format="+format, 0); c != nil {
				c.Read(make([]byte, 1000))
			}
		})
	}},
}
