// Package share names the queue groups of MQTT's shared subscriptions.
//
// NATS has one group for each name, whatever the subjects of its members. MQTT has one for each pair of a share name and a
// filter. So the group of a shared subscription is a subgroup: its name is the share name and a hash of the filter.
// Permissions see only the share name. If a message matches one subgroup and a NATS group with its share name, the two act as one group.
package share
