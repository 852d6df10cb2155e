// Package call holds one request to the API from its arrival to its answer.
//
// A loop makes the Call. From then on one goroutine at a time owns it: the controller or a shard,
// as package endpoint says. The owner parses the request with Prepare, and ends it with Answer or
// Fail. These methods also count the request and publish its audit advisory.
package call
