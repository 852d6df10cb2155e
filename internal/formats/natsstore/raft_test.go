package natsstore

import (
	"archive/zip"
	"io/fs"
	"testing"

	"peregrine/jetstream/store"
)

// The seeds are the records of the logs of a member that has crashed.
func FuzzRaftRecord(f *testing.F) {
	z, err := zip.OpenReader("testdata/2.15-cluster.zip")
	if err != nil {
		f.Fatal(err)
	}
	defer z.Close()
	member, _ := fs.Sub(z, "n2/jetstream")
	folder := &Folder{FS: member, Found: func(found Finding) { f.Errorf("%+v", found) }}
	cluster, err := folder.Cluster()
	if err != nil || len(cluster.Servers) != 3 || len(cluster.Streams[StreamName{"APP", "ORDERS"}].Consumers) != 6 {
		f.Fatalf("%+v, %v", cluster, err)
	}
	for _, group := range []string{"_meta_", cluster.Streams[StreamName{"APP", "ORDERS"}].Group.Name} {
		log, err := cluster.Log(group)
		if err != nil || !log.Crashed {
			f.Fatalf("%s: %+v, %v", group, log, err)
		}
		log.log.Read(func(m *store.Message) error {
			f.Add(append([]byte(nil), m.Payload...))
			return nil
		}, func(int64) error { return nil })
	}
	f.Fuzz(func(t *testing.T, record []byte) {
		c := &Cluster{Streams: map[StreamName]*Assignment{}}
		eachEntry(record, func(kind byte, data []byte) error {
			messageTime(data)
			c.apply(kind, data)
			return nil
		})
		for name, a := range c.Streams {
			if a.Consumers == nil {
				t.Fatalf("stream %q cannot take consumers", name)
			}
		}
	})
}
