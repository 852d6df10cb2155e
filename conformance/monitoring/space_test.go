package monitoring

import (
	"fmt"
	"testing"

	"peregrine/conformance/harness"
)

// purgeAndRefill lets the open page see a large stream, purges it, and then fills it slowly until the test ends.
// The store stays smaller than at the page's first look. The stream BULK must have 2 MiB.
func purgeAndRefill(t *testing.T, b *browser, js streams) {
	b.show("#/streams")
	b.awaitText(".meter", "Streams in files", "MiB of")
	bulk, err := js.Stream(t.Context(), "BULK")
	harness.Must(t, err)
	harness.Must(t, bulk.Purge(t.Context()))
	every(t, func(int) { _ = js.Conn().Publish("BULK", make([]byte, 100)) }) // the test sees missing traffic
}

// withReservedBlocks changes the disk in the answers that the page gets, because a tmpfs reserves no blocks for root.
const withReservedBlocks = `{
	const original = fetch;
	window.fetch = async (path, options) => {
		const response = await original(path, options);
		if (path !== 'api/status') return response;
		const status = await response.json();
		status.jetstream.disk = {size: 100 << 20, reserved: 20 << 20, free: 50 << 20, full: false};
		return Response.json(status);
	};
}`

// testFullDisk lets another program fill the disk of a server.
func testFullDisk(t *testing.T, b *browser, _ *region) {
	dir := t.TempDir()
	volume := harness.NewVolume(t, dir, 32<<20)
	s := startWithin(t, volume.Enter(), fmt.Sprintf("jetstream { store_dir: %q, max_file_store: 8MB }", dir))

	b.open(dashboardOf(s) + "#/streams")
	b.awaitText(".meter", "Disk", "of 32 MiB")
	b.awaitText(".empty", "There are no streams")
	b.awaitText(".legend", "Sync–") // no fsync is not one that takes no time
	b.awaitText("#health", "Healthy")

	volume.Fill()
	b.awaitText(".meters", "32 MiB of 32 MiB", "The disk is full")
	b.await("document.querySelector('.meter .bar').classList.contains('critical')")
	b.show("#/")
	b.awaitText(".findings li.critical", "the disk is almost full")

	b.value(withReservedBlocks)
	b.show("#/streams")
	b.awaitText(".meter", "Disk", "30 MiB of 80 MiB")
	b.call("Page.navigate", object{"url": "about:blank"}, nil) // before the server ends
}
