// Package poll lets tests wait for a fact without a notification, such as the content of a file or a figure in monitoring.
//
// Each function calls its condition at least once. It gives up only when a call that ends after the limit still fails.
// Only tests import the package, and it imports nothing of the product.
package poll
