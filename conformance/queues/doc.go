// Package queues tests order by key, dead letters and strong reads with the stock Go client and the nats command, on one
// server and with three replicas, in files and in memory. nats-server has none of them, so nothing is compared.
package queues
