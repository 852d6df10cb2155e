// Package preview has the switches of parts that are not released yet. A build tag turns a part on. Tests turn it on
// without the tag.
package preview
