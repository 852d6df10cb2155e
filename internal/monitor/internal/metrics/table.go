package metrics

// table lists all metrics, in the order of the documentation.
var table = []section{
	&serverMetrics, &statusMetrics, &findingMetrics, &memoryMetrics,
	&infoMetrics, &certificateMetrics, &certificateFileMetrics, &credentialFileMetrics, &accessMetrics, &responseMetrics,
	&issuerMetrics, &slowedMetrics,
	&loopMetrics, &shardMetrics, &routeMetrics, &networkMetrics,
	&latencyMetrics, &stageMetrics, &delayMetrics,
	&storageMetrics, &backupMetrics, &memberMetrics, &leaderlessMetrics, &groupMetrics, &replicaMetrics,
	&progressMetrics, copyMetrics("mirror"), copyMetrics("source"), &surveyMetrics, &leftOutMetrics,

	pageMetrics{}, &healthMetrics, &healthValueMetrics, &connSumMetrics, &connMetrics, &accountMetrics, &accountDetailMetrics,
	gatewayMetrics("outbound"), gatewayMetrics("inbound"), &leafTotalMetrics, &leafMetrics,
	&jetStreamMetrics, &jetStreamAccountMetrics, &streamMetrics, originMetrics("mirror"), originMetrics("source"), &consumerMetrics,
}
