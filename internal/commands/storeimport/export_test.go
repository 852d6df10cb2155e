//go:build unix

package storeimport

import (
	"reflect"
	"testing"

	"peregrine/internal/formats/storedir"
	"peregrine/internal/testworld/filled"
	"peregrine/internal/testworld/simfs"
	"peregrine/internal/vfs"
	"peregrine/jetstream/engine"
	"peregrine/jetstream/store"
)

func TestWholeStateSurvivesAnExport(t *testing.T) {
	want, disk := filled.Struct[store.ConsumerChange]("Settled"), simfs.NewMem()
	must(t, importTo(source(t, "QUEUE"), disk))
	c, data := newConversion(nil, nil, new(string)), subFS{disk, storedir.Imported}
	eachConsumer := func(data vfs.FS, visit func(*engine.ConsumerAsset)) {
		e, report, err := c.openEngine(data)
		must(t, err)
		e.Shards()[0].Streams(func(st *engine.StreamAsset) { st.Consumers(visit) })
		must(t, e.Close())
		if report.Consumers == 0 {
			t.Fatal("the folder has no consumer")
		}
	}
	eachConsumer(data, func(x *engine.ConsumerAsset) { must(t, x.State.Replace(&want)) })

	report, err := Export(t.Context(), ExportOptions{Options: c.Options, Source: data, SourcePath: t.TempDir(), Target: t.TempDir()})
	must(t, err)
	exported, err := vfs.OpenDisk(report.Data, vfs.DiskOptions{})
	must(t, err)
	eachConsumer(exported, func(x *engine.ConsumerAsset) {
		if got := x.State.Whole(); !reflect.DeepEqual(got, want) {
			t.Errorf("got  %+v\nwant %+v", got, want)
		}
	})
}
