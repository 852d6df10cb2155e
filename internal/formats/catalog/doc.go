// Package catalog has the entries that describe streams and consumers in the catalog of a data directory. The server and
// the import of nats-server's data both write them. It also works out the values that Peregrine stores and other servers do not.
//
// # Format
//
// An entry is the byte Version, followed by the JSON of Stream or Consumer. Their parameter is the type of the
// configuration. The import uses JSON text for it, so that members which this version does not know are kept.
package catalog
