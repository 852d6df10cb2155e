package mqtt

import (
	"archive/zip"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"peregrine/conformance/harness"
)

var save = flag.String("save", "", "write a new saved directory to this zip file; never replace an old one")

func startIn(t *testing.T, dir string) *stage {
	return startFile(t, harness.Peregrine, harness.File(t, "server", strings.Replace(configuration("", ""), "STORE", dir, 1))).plain(t, 5)
}

var forever = props{pSessionExpiry, 0xffffffff}

// TestSave makes a directory with every kind of stored record.
func TestSave(t *testing.T) {
	dir := t.TempDir()
	x := startIn(t, dir)
	c, p := x.connect(login{id: "device", keep: true, props: forever}), x.connect(login{id: "sender", keep: true, props: forever})
	c.send(c.subscribePacket(1, props{pSubscriptionID, 7}, "a b/#", 8|2))
	c.expect("SUBACK 02")
	for i := range 100 {
		c.sub(fmt.Sprint("many/", i), 1)
	}
	c.unsubscribe("00", "many/7")
	x.kept("ended").disconnect()
	x.clean("ended").disconnect()
	for i, payload := range []string{"released", "acknowledged", "sent"} {
		p.pub("a b", 2-i%2, payload)
		id := c.read().id
		if payload == "released" {
			c.send(pubRec(id))
			c.read()
		} else if payload == "acknowledged" {
			c.send(pubAck(id))
		}
	}
	c.disconnect()
	p.send(p.publishPacket(msg{topic: "a b/c", qos: 2, id: 9, payload: "queued", retain: true, props: allProps}))
	p.expect("PUBREC 9")
	p.disconnect()
	x.Stop()
	saveDirectory(t, dir)
	checkSaved(startIn(t, dir))
}

// saveDirectory writes the file of the flag -save, if that is given.
func saveDirectory(t *testing.T, dir string) {
	if *save != "" {
		file := harness.Value(os.Create(*save))
		w := zip.NewWriter(file)
		if w.AddFS(os.DirFS(dir)) != nil || w.Close() != nil || file.Close() != nil {
			t.Fatal("the directory cannot be saved")
		}
	}
}

// TestLayout1 opens the directory that TestSave has made with the first version that had MQTT, and with 0.3.0 and 0.4.0.
func TestLayout1(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"layout1.zip", "5b5ef353.zip", "032b0dbf.zip"} {
		checkSaved(startSaved(t, name))
	}
}

func startSaved(t *testing.T, name string) *stage {
	dir, saved := t.TempDir(), harness.Value(zip.OpenReader("testdata/"+name))
	defer saved.Close()
	if err := os.CopyFS(dir, saved); err != nil {
		t.Fatal(err)
	}
	return startIn(t, dir)
}

func checkSaved(x *stage) {
	p, c := x.resume("sender"), x.resume("device")
	c.expect("PUBREL 1", "PUBLISH a b q2 dup: sent")
	x.sameProps(c.expect("PUBLISH a b/c q2 retain: queued").props, append(props{pSubscriptionID, 7}, allProps...))
	p.send(p.publishPacket(msg{topic: "a b/c", qos: 2, id: 9, payload: "queued", dup: true}))
	p.expect("PUBREC 9")
	p.pub("many/7", 1, "no")
	p.pub("many/99", 1, "m")
	c.receive("many/99 q1: m")
	x.sameProps(x.kept("ended").sub("#", 0).receive("a b/c q0 retain: queued").props, allProps)
}

// TestSaveLiveTopics makes a directory whose session has got a newer message, and still waits for the retained one of that topic.
func TestSaveLiveTopics(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	x := startIn(t, dir)
	device := x.clean("device")
	device.flood(1600, func(i int) msg { return msg{topic: fmt.Sprint("state/", i), payload: "old", retain: true} })
	device.retain("state/end", 1, "end")
	app := x.connect(slowApp).sub("state/#", 1)
	device.pub("state/1599", 1, "new")
	app.valuesUpTo("new", "state/1599")
	app.send(pingReq)
	for app.read().text != "PINGRESP" { // the server has the acknowledgement then
	}
	x.Stop()
	saveDirectory(t, dir)
	checkNoOldValue(startIn(t, dir).try(slowApp, "CONNACK 00 present"), "state/1599")
}

// TestSavedLiveTopics opens the directory that TestSaveLiveTopics has made with the first version that stored them.
func TestSavedLiveTopics(t *testing.T) {
	t.Parallel()
	checkNoOldValue(startSaved(t, "live-topics.zip").try(slowApp, "CONNACK 00 present"), "state/1599")
}
