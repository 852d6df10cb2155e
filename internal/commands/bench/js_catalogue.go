package bench

import "time"

// streams are the scenarios with file streams of one replica. In those whose name ends in
// "-always" the reference syncs before it acknowledges, too.
var streams = []*Scenario{
	stored("js-async", "async publish, 128 B, window 1,000", true, syncDefaults,
		"One publisher with up to 1,000 messages that are not acknowledged.", storing{pubs: 1, window: 1000, payload: 128, streams: 1}),
	stored("js-async-always", "async publish, 128 B, window 1,000, both synced", false, syncAlways,
		"The same, with both servers on the same promise.", storing{pubs: 1, window: 1000, payload: 128, streams: 1}),
	stored("js-sync1-always", "1 synchronous publisher, 128 B, both synced", false, syncAlways,
		"Each message waits for the acknowledgement of the one before.", storing{pubs: 1, window: 1, payload: 128, streams: 1}),
	stored("js-sync10-always", "10 synchronous publishers, 128 B, both synced", true, syncAlways,
		"Ten publishers with a message under way each: what shares a sync.", storing{pubs: 10, window: 1, payload: 128, streams: 1}),
	stored("js-sync10", "10 synchronous publishers, 128 B", false, syncDefaults,
		"The same against a server that acknowledges before the disk has the message.", storing{pubs: 10, window: 1, payload: 128, streams: 1}),
	stored("js-streams1000", "async publish to 1,000 streams in turn", false, syncDefaults,
		"One publisher whose messages go to a thousand streams in turn.", storing{pubs: 1, window: 1000, payload: 128, streams: 1000}),
	read("js-pull", "pull with explicit acks, 128 B", true,
		"One client reads a full stream in batches of 500 and acknowledges each message.",
		consuming{messages: 400_000, payload: 128, acks: true}),
	read("js-push", "push with explicit acks, 128 B", false,
		"A consumer pushes a full stream to one client, which acknowledges each message.",
		consuming{messages: 400_000, payload: 128, push: true, acks: true}),
	read("js-ordered", "ordered consumer, 128 B", true,
		"A full stream is read in order, with flow control and without acknowledgements.",
		consuming{messages: 1_000_000, payload: 128, push: true, ordered: true}),
	{Name: "js-kv", Title: "key-value get, 128 B", Main: "lat_p50_us", Group: groupStreams, Quick: true, Sync: syncDefaults,
		Doc: "One client gets random ones of 10,000 keys, one after the other.", run: getting{keys: 10_000, payload: 128}.run},
	{Name: "js-consumers1000", Title: "1,000 consumers, one matches", Main: "cpu_us_per_msg", Group: groupStreams, Sync: syncDefaults,
		Doc: "Each message is for one of a thousand push consumers with filters of their own.",
		run: storing{pubs: 1, window: 1000, payload: 128, streams: 1, consumers: 1000}.run},
	{Name: "js-idle-streams", Title: "2,000 idle streams", Main: "own_kib_per_asset", Group: groupStreams, Process: true, Sync: syncDefaults,
		Doc: "What an empty stream costs in memory.", run: keeping{streams: 2000}.run},
	{Name: "js-idle-consumers", Title: "10,000 idle consumers", Main: "own_kib_per_asset",
		Group: groupStreams, Process: true, Sync: syncDefaults,
		Doc: "What a durable consumer costs in memory that nobody uses.", run: keeping{consumers: 10_000}.run},
	resting{messages: 1_000_000, header: "Nats-TTL: 24h\r\n"}.scenario("js-idle-expiring", "1,000,000 messages that expire tomorrow",
		"What the server does while it waits for the end of a million messages."),
	resting{messages: 1_000_000, header: "Nats-Schedule: @at 2100-01-01T00:00:00Z\r\nNats-Schedule-Target: bench.due\r\n",
		numbered: true}.scenario(
		"js-idle-scheduled", "1,000,000 scheduled messages", "What the server does while it waits for the time of a million schedules."),
	{Name: "js-batch1000", Title: "atomic batches of 1,000, 128 B", Main: "msgs_per_s", Group: groupStreams, Sync: syncDefaults,
		Doc: "One publisher stores a thousand messages at once, and waits for that before it sends the next thousand.",
		run: batching{messages: 1000, payload: 128}.run},
	{Name: "js-mirror", Title: "a mirror catches up, 128 B", Main: "msgs_per_s", Group: groupStreams, Sync: syncDefaults,
		Doc: "A mirror of a full stream of the same server is made.", run: mirroring{messages: 1_000_000, payload: 128}.run},
	{Name: "js-backup", Title: "backup of 1 GiB", Main: "of_disk", Group: groupStreams, Process: true, Sync: syncDefaults,
		Doc: "A stream with messages of 1 KiB is written to an archive.", run: transferring{messages: 1 << 20, payload: 1 << 10}.run},
	{Name: "js-backup-restore", Title: "restore of 1 GiB", Main: "of_disk", Group: groupStreams, Process: true, Sync: syncDefaults,
		Doc: "The stream is made again from the archive.", run: transferring{messages: 1 << 20, payload: 1 << 10, restore: true}.run},
	restarted("js-restart", "start with 1,000,000 messages in 1,000 streams", restarting{messages: 1_000_000, streams: 1000, payload: 128}),
	restarted("js-restart10m", "start with 10,000,000 messages in 1,000 streams",
		restarting{messages: 10_000_000, streams: 1000, payload: 128, together: 10}),
}

func stored(name, title string, quick bool, sync syncing, doc string, s storing) *Scenario {
	main := "msgs_per_s"
	if s.window == 1 && s.pubs == 1 {
		main = "lat_p50_us"
	}
	sc := &Scenario{Name: name, Title: title, Doc: doc, Main: main, Group: groupStreams, Quick: quick, Sync: sync, run: s.run}
	if sync == syncAlways && s.window > 1 {
		sc.AtLeast = syncedAtLeast
	}
	return sc
}

func read(name, title string, quick bool, doc string, s consuming) *Scenario {
	return &Scenario{Name: name, Title: title, Doc: doc, Main: "msgs_per_s", Group: groupStreams, Quick: quick, Sync: syncDefaults, run: s.run}
}

func restarted(name, title string, s restarting) *Scenario {
	return &Scenario{Name: name, Title: title, Main: "start_s", Group: groupStreams, Process: true, Sync: syncDefaults,
		Doc: "From the start of a server that was killed to the answers of its streams.", run: s.run, again: s.restart}
}

func (s resting) scenario(name, title, doc string) *Scenario {
	return &Scenario{Name: name, Title: title, Doc: doc, Main: "idle_cpu_pct", Group: groupStreams, Process: true, Sync: syncDefaults,
		AtLeast: 10 * time.Second, run: s.run}
}
