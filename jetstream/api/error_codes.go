package api

// The codes that clients test for. The number is the contract; the words are not.
const (
	ErrAccountResourcesExceeded                   Code = 10002
	ErrBadRequest                                 Code = 10003
	ErrClusterIncomplete                          Code = 10004
	ErrClusterNoPeers                             Code = 10005
	ErrClusterNotActive                           Code = 10006
	ErrClusterNotAssigned                         Code = 10007
	ErrClusterNotAvail                            Code = 10008
	ErrClusterNotLeader                           Code = 10009
	ErrClusterRequired                            Code = 10010
	ErrClusterTags                                Code = 10011
	ErrConsumerCreate                             Code = 10012
	ErrConsumerNameExist                          Code = 10013
	ErrConsumerNotFound                           Code = 10014
	ErrSnapshotDeliverSubjectInvalid              Code = 10015
	ErrConsumerDurableNameNotInSubject            Code = 10016
	ErrConsumerDurableNameNotMatchSubject         Code = 10017
	ErrConsumerDurableNameNotSet                  Code = 10018
	ErrConsumerEphemeralWithDurableInSubject      Code = 10019
	ErrConsumerEphemeralWithDurableName           Code = 10020
	ErrStreamExternalApiOverlap                   Code = 10021
	ErrStreamExternalDelPrefixOverlaps            Code = 10022
	ErrInsufficientResources                      Code = 10023
	ErrStreamInvalidExternalDeliverySubj          Code = 10024
	ErrInvalidJSON                                Code = 10025
	ErrMaximumConsumersLimit                      Code = 10026
	ErrMaximumStreamsLimit                        Code = 10027
	ErrMemoryResourcesExceeded                    Code = 10028
	ErrMirrorConsumerSetupFailed                  Code = 10029
	ErrMirrorMaxMessageSizeTooBig                 Code = 10030
	ErrMirrorWithSources                          Code = 10031
	ErrMirrorWithStartSeqAndTime                  Code = 10032
	ErrMirrorWithSubjectFilters                   Code = 10033
	ErrMirrorWithSubjects                         Code = 10034
	ErrNoAccount                                  Code = 10035
	ErrClusterUnSupportFeature                    Code = 10036
	ErrNoMessageFound                             Code = 10037
	ErrNotEmptyRequest                            Code = 10038
	ErrNotEnabledForAccount                       Code = 10039
	ErrClusterPeerNotMember                       Code = 10040
	ErrRaftGeneral                                Code = 10041
	ErrRestoreSubscribeFailed                     Code = 10042
	ErrSequenceNotFound                           Code = 10043
	ErrClusterServerNotMember                     Code = 10044
	ErrSourceConsumerSetupFailed                  Code = 10045
	ErrSourceMaxMessageSizeTooBig                 Code = 10046
	ErrStorageResourcesExceeded                   Code = 10047
	ErrStreamAssignment                           Code = 10048
	ErrStreamCreate                               Code = 10049
	ErrStreamDelete                               Code = 10050
	ErrStreamGeneral                              Code = 10051
	ErrStreamInvalidConfig                        Code = 10052
	ErrStreamLimits                               Code = 10053
	ErrStreamMessageExceedsMaximum                Code = 10054
	ErrStreamMirrorNotUpdatable                   Code = 10055
	ErrStreamMismatch                             Code = 10056
	ErrStreamMsgDeleteFailed                      Code = 10057
	ErrStreamNameExist                            Code = 10058
	ErrStreamNotFound                             Code = 10059
	ErrStreamNotMatch                             Code = 10060
	ErrStreamReplicasNotUpdatable                 Code = 10061
	ErrStreamRestore                              Code = 10062
	ErrStreamSequenceNotMatch                     Code = 10063
	ErrStreamSnapshot                             Code = 10064
	ErrStreamSubjectOverlap                       Code = 10065
	ErrStreamTemplateCreate                       Code = 10066
	ErrStreamTemplateDelete                       Code = 10067
	ErrStreamTemplateNotFound                     Code = 10068
	ErrStreamUpdate                               Code = 10069
	ErrStreamWrongLastMsgID                       Code = 10070
	ErrStreamWrongLastSequence                    Code = 10071
	ErrTempStorageFailed                          Code = 10072
	ErrTemplateNameNotMatchSubject                Code = 10073
	ErrStreamReplicasNotSupported                 Code = 10074
	ErrPeerRemap                                  Code = 10075
	ErrNotEnabled                                 Code = 10076
	ErrStreamStoreFailed                          Code = 10077
	ErrConsumerConfigRequired                     Code = 10078
	ErrConsumerDeliverToWildcards                 Code = 10079
	ErrConsumerPushMaxWaiting                     Code = 10080
	ErrConsumerDeliverCycle                       Code = 10081
	ErrConsumerMaxPendingAckPolicyRequired        Code = 10082
	ErrConsumerSmallHeartbeat                     Code = 10083
	ErrConsumerPullRequiresAck                    Code = 10084
	ErrConsumerPullNotDurable                     Code = 10085
	ErrConsumerPullWithRateLimit                  Code = 10086
	ErrConsumerMaxWaitingNegative                 Code = 10087
	ErrConsumerHBRequiresPush                     Code = 10088
	ErrConsumerFCRequiresPush                     Code = 10089
	ErrConsumerDirectRequiresPush                 Code = 10090
	ErrConsumerDirectRequiresEphemeral            Code = 10091
	ErrConsumerOnMapped                           Code = 10092
	ErrConsumerFilterNotSubset                    Code = 10093
	ErrConsumerInvalidPolicy                      Code = 10094
	ErrConsumerInvalidSampling                    Code = 10095
	ErrStreamInvalid                              Code = 10096
	ErrStreamHeaderExceedsMaximum                 Code = 10097
	ErrConsumerWQRequiresExplicitAck              Code = 10098
	ErrConsumerWQMultipleUnfiltered               Code = 10099
	ErrConsumerWQConsumerNotUnique                Code = 10100
	ErrConsumerWQConsumerNotDeliverAll            Code = 10101
	ErrConsumerNameTooLong                        Code = 10102
	ErrConsumerBadDurableName                     Code = 10103
	ErrConsumerStoreFailed                        Code = 10104
	ErrConsumerExistingActive                     Code = 10105
	ErrConsumerReplacementWithDifferentName       Code = 10106
	ErrConsumerDescriptionTooLong                 Code = 10107
	ErrConsumerWithFlowControlNeedsHeartbeats     Code = 10108
	ErrStreamSealed                               Code = 10109
	ErrStreamPurgeFailed                          Code = 10110
	ErrStreamRollupFailed                         Code = 10111
	ErrConsumerInvalidDeliverSubject              Code = 10112
	ErrStreamMaxBytesRequired                     Code = 10113
	ErrConsumerMaxRequestBatchNegative            Code = 10114
	ErrConsumerMaxRequestExpiresTooSmall          Code = 10115
	ErrConsumerMaxDeliverBackoff                  Code = 10116
	ErrStreamInfoMaxSubjects                      Code = 10117
	ErrStreamOffline                              Code = 10118
	ErrConsumerOffline                            Code = 10119
	ErrNoLimits                                   Code = 10120
	ErrConsumerMaxPendingAckExcess                Code = 10121
	ErrStreamMaxStreamBytesExceeded               Code = 10122
	ErrStreamMoveAndScale                         Code = 10123
	ErrStreamMoveInProgress                       Code = 10124
	ErrConsumerMaxRequestBatchExceeded            Code = 10125
	ErrConsumerReplicasExceedsStream              Code = 10126
	ErrConsumerNameContainsPathSeparators         Code = 10127
	ErrStreamNameContainsPathSeparators           Code = 10128
	ErrStreamReconfigureNotInProgress             Code = 10129
	ErrStreamNameExistRestoreFailed               Code = 10130
	ErrConsumerCreateFilterSubjectMismatch        Code = 10131
	ErrConsumerCreateDurableAndNameMismatch       Code = 10132
	ErrReplicasCountCannotBeNegative              Code = 10133
	ErrConsumerReplicasShouldMatchStream          Code = 10134
	ErrConsumerMetadataLength                     Code = 10135
	ErrConsumerDuplicateFilterSubjects            Code = 10136
	ErrConsumerMultipleFiltersNotAllowed          Code = 10137
	ErrConsumerOverlappingSubjectFilters          Code = 10138
	ErrConsumerEmptyFilter                        Code = 10139
	ErrSourceDuplicateDetected                    Code = 10140
	ErrSourceInvalidStreamName                    Code = 10141
	ErrMirrorInvalidStreamName                    Code = 10142
	ErrMirrorWithFirstSeq                         Code = 10143
	ErrSourceMultipleFiltersNotAllowed            Code = 10144
	ErrSourceInvalidSubjectFilter                 Code = 10145
	ErrSourceInvalidTransformDestination          Code = 10146
	ErrSourceOverlappingSubjectFilters            Code = 10147
	ErrConsumerAlreadyExists                      Code = 10148
	ErrConsumerDoesNotExist                       Code = 10149
	ErrMirrorMultipleFiltersNotAllowed            Code = 10150
	ErrMirrorInvalidSubjectFilter                 Code = 10151
	ErrMirrorOverlappingSubjectFilters            Code = 10152
	ErrConsumerInactiveThresholdExcess            Code = 10153
	ErrMirrorInvalidTransformDestination          Code = 10154
	ErrStreamTransformInvalidSource               Code = 10155
	ErrStreamTransformInvalidDestination          Code = 10156
	ErrPedantic                                   Code = 10157
	ErrStreamDuplicateMessageConflict             Code = 10158
	ErrConsumerPriorityPolicyWithoutGroup         Code = 10159
	ErrConsumerInvalidPriorityGroup               Code = 10160
	ErrConsumerEmptyGroupName                     Code = 10161
	ErrConsumerInvalidGroupName                   Code = 10162
	ErrStreamExpectedLastSeqPerSubjectNotReady    Code = 10163
	ErrStreamWrongLastSequenceConstant            Code = 10164
	ErrMessageTTLInvalid                          Code = 10165
	ErrMessageTTLDisabled                         Code = 10166
	ErrStreamTooManyRequests                      Code = 10167
	ErrMessageIncrDisabled                        Code = 10168
	ErrMessageIncrMissing                         Code = 10169
	ErrMessageIncrPayload                         Code = 10170
	ErrMessageIncrInvalid                         Code = 10171
	ErrMessageCounterBroken                       Code = 10172
	ErrMirrorWithCounters                         Code = 10173
	ErrAtomicPublishDisabled                      Code = 10174
	ErrAtomicPublishMissingSeq                    Code = 10175
	ErrAtomicPublishIncompleteBatch               Code = 10176
	ErrAtomicPublishUnsupportedHeaderBatch        Code = 10177
	ErrConsumerPushWithPriorityGroup              Code = 10178
	ErrAtomicPublishInvalidBatchID                Code = 10179
	ErrStreamMinLastSeq                           Code = 10180
	ErrConsumerAckPolicyInvalid                   Code = 10181
	ErrConsumerReplayPolicyInvalid                Code = 10182
	ErrConsumerAckWaitNegative                    Code = 10183
	ErrConsumerBackOffNegative                    Code = 10184
	ErrRequiredApiLevel                           Code = 10185
	ErrMirrorWithMsgSchedules                     Code = 10186
	ErrSourceWithMsgSchedules                     Code = 10187
	ErrMessageSchedulesDisabled                   Code = 10188
	ErrMessageSchedulesPatternInvalid             Code = 10189
	ErrMessageSchedulesTargetInvalid              Code = 10190
	ErrMessageSchedulesTTLInvalid                 Code = 10191
	ErrMessageSchedulesRollupInvalid              Code = 10192
	ErrStreamExpectedLastSeqPerSubjectInvalid     Code = 10193
	ErrStreamOfflineReason                        Code = 10194
	ErrConsumerOfflineReason                      Code = 10195
	ErrConsumerPriorityGroupWithPolicyNone        Code = 10196
	ErrConsumerPinnedTTLWithoutPriorityPolicyNone Code = 10197
	ErrMirrorWithAtomicPublish                    Code = 10198
	ErrAtomicPublishTooLargeBatch                 Code = 10199
	ErrAtomicPublishInvalidBatchCommit            Code = 10200
	ErrAtomicPublishContainsDuplicateMessage      Code = 10201
	ErrClusterServerMemberChangeInflight          Code = 10202
	ErrMessageSchedulesSourceInvalid              Code = 10203
	ErrConsumerInvalidReset                       Code = 10204
	ErrBatchPublishDisabled                       Code = 10205
	ErrBatchPublishInvalidPattern                 Code = 10206
	ErrBatchPublishInvalidBatchID                 Code = 10207
	ErrBatchPublishUnknownBatchID                 Code = 10208
	ErrMirrorWithBatchPublish                     Code = 10209
	ErrAtomicPublishTooManyInflight               Code = 10210
	ErrBatchPublishTooManyInflight                Code = 10211
	ErrMessageSchedulesSchedulerInvalid           Code = 10212
	ErrMirrorDurableConsumerCfgInvalid            Code = 10213
	ErrMirrorConsumerRequiresAckFC                Code = 10214
	ErrSourceDurableConsumerCfgInvalid            Code = 10215
	ErrSourceDurableConsumerDuplicateDetected     Code = 10216
	ErrSourceConsumerRequiresAckFC                Code = 10217
	ErrConsumerAckFCRequiresPush                  Code = 10218
	ErrConsumerAckFCRequiresFC                    Code = 10219
	ErrConsumerAckFCRequiresMaxAckPending         Code = 10220
	ErrConsumerAckFCRequiresNoAckWait             Code = 10221
	ErrConsumerAckFCRequiresNoMaxDeliver          Code = 10222
	ErrMessageSchedulesTimeZoneInvalid            Code = 10223
	ErrClusterRescue                              Code = 10224
	ErrConsumerStreamIdentityMismatch             Code = 10225
	ErrStreamReconfigureInProgress                Code = 10226
	ErrMessageSourceHdrNotAllowed                 Code = 10227
	ErrConsumerSourceStalled                      Code = 10228
	ErrConsumerSubjectLimitRequiresAck            Code = 10229
	ErrConsumerSubjectLimitInvalid                Code = 10230
)

// errorTable tells for each code its HTTP status and its text. A name in braces is a
// placeholder, filled in by Code.With.
var errorTable = [...]struct {
	status int
	text   string
}{
	ErrAccountResourcesExceeded - codeFirst:                   {400, "resource limits exceeded for account"},
	ErrBadRequest - codeFirst:                                 {400, "bad request"},
	ErrClusterIncomplete - codeFirst:                          {503, "incomplete results"},
	ErrClusterNoPeers - codeFirst:                             {400, "{err}"},
	ErrClusterNotActive - codeFirst:                           {500, "JetStream not in clustered mode"},
	ErrClusterNotAssigned - codeFirst:                         {500, "JetStream cluster not assigned to this server"},
	ErrClusterNotAvail - codeFirst:                            {503, "JetStream system temporarily unavailable"},
	ErrClusterNotLeader - codeFirst:                           {500, "JetStream cluster can not handle request"},
	ErrClusterRequired - codeFirst:                            {503, "JetStream clustering support required"},
	ErrClusterTags - codeFirst:                                {400, "tags placement not supported for operation"},
	ErrConsumerCreate - codeFirst:                             {500, "{err}"},
	ErrConsumerNameExist - codeFirst:                          {400, "consumer name already in use"},
	ErrConsumerNotFound - codeFirst:                           {404, "consumer not found"},
	ErrSnapshotDeliverSubjectInvalid - codeFirst:              {400, "deliver subject not valid"},
	ErrConsumerDurableNameNotInSubject - codeFirst:            {400, "consumer expected to be durable but no durable name set in subject"},
	ErrConsumerDurableNameNotMatchSubject - codeFirst:         {400, "consumer name in subject does not match durable name in request"},
	ErrConsumerDurableNameNotSet - codeFirst:                  {400, "consumer expected to be durable but a durable name was not set"},
	ErrConsumerEphemeralWithDurableInSubject - codeFirst:      {400, "consumer expected to be ephemeral but detected a durable name set in subject"},
	ErrConsumerEphemeralWithDurableName - codeFirst:           {400, "consumer expected to be ephemeral but a durable name was set in request"},
	ErrStreamExternalApiOverlap - codeFirst:                   {400, "stream external api prefix {prefix} must not overlap with {subject}"},
	ErrStreamExternalDelPrefixOverlaps - codeFirst:            {400, "stream external delivery prefix {prefix} overlaps with stream subject {subject}"},
	ErrInsufficientResources - codeFirst:                      {503, "insufficient resources"},
	ErrStreamInvalidExternalDeliverySubj - codeFirst:          {400, "stream external delivery prefix {prefix} must not contain wildcards"},
	ErrInvalidJSON - codeFirst:                                {400, "invalid JSON: {err}"},
	ErrMaximumConsumersLimit - codeFirst:                      {400, "maximum consumers limit reached"},
	ErrMaximumStreamsLimit - codeFirst:                        {400, "maximum number of streams reached"},
	ErrMemoryResourcesExceeded - codeFirst:                    {500, "insufficient memory resources available"},
	ErrMirrorConsumerSetupFailed - codeFirst:                  {500, "{err}"},
	ErrMirrorMaxMessageSizeTooBig - codeFirst:                 {400, "stream mirror must have max message size >= source"},
	ErrMirrorWithSources - codeFirst:                          {400, "stream mirrors can not also contain other sources"},
	ErrMirrorWithStartSeqAndTime - codeFirst:                  {400, "stream mirrors can not have both start seq and start time configured"},
	ErrMirrorWithSubjectFilters - codeFirst:                   {400, "stream mirrors can not contain filtered subjects"},
	ErrMirrorWithSubjects - codeFirst:                         {400, "stream mirrors can not contain subjects"},
	ErrNoAccount - codeFirst:                                  {503, "account not found"},
	ErrClusterUnSupportFeature - codeFirst:                    {503, "not currently supported in clustered mode"},
	ErrNoMessageFound - codeFirst:                             {404, "no message found"},
	ErrNotEmptyRequest - codeFirst:                            {400, "expected an empty request payload"},
	ErrNotEnabledForAccount - codeFirst:                       {503, "JetStream not enabled for account"},
	ErrClusterPeerNotMember - codeFirst:                       {400, "peer not a member"},
	ErrRaftGeneral - codeFirst:                                {500, "{err}"},
	ErrRestoreSubscribeFailed - codeFirst:                     {500, "JetStream unable to subscribe to restore snapshot {subject}: {err}"},
	ErrSequenceNotFound - codeFirst:                           {400, "sequence {seq} not found"},
	ErrClusterServerNotMember - codeFirst:                     {400, "server is not a member of the cluster"},
	ErrSourceConsumerSetupFailed - codeFirst:                  {500, "{err}"},
	ErrSourceMaxMessageSizeTooBig - codeFirst:                 {400, "stream source must have max message size >= target"},
	ErrStorageResourcesExceeded - codeFirst:                   {500, "insufficient storage resources available"},
	ErrStreamAssignment - codeFirst:                           {500, "{err}"},
	ErrStreamCreate - codeFirst:                               {500, "{err}"},
	ErrStreamDelete - codeFirst:                               {500, "{err}"},
	ErrStreamGeneral - codeFirst:                              {500, "{err}"},
	ErrStreamInvalidConfig - codeFirst:                        {500, "{err}"},
	ErrStreamLimits - codeFirst:                               {500, "{err}"},
	ErrStreamMessageExceedsMaximum - codeFirst:                {400, "message size exceeds maximum allowed"},
	ErrStreamMirrorNotUpdatable - codeFirst:                   {400, "stream mirror configuration can not be updated"},
	ErrStreamMismatch - codeFirst:                             {400, "stream name in subject does not match request"},
	ErrStreamMsgDeleteFailed - codeFirst:                      {500, "{err}"},
	ErrStreamNameExist - codeFirst:                            {400, "stream name already in use with a different configuration"},
	ErrStreamNotFound - codeFirst:                             {404, "stream not found"},
	ErrStreamNotMatch - codeFirst:                             {400, "expected stream does not match"},
	ErrStreamReplicasNotUpdatable - codeFirst:                 {400, "Replicas configuration can not be updated"},
	ErrStreamRestore - codeFirst:                              {500, "restore failed: {err}"},
	ErrStreamSequenceNotMatch - codeFirst:                     {503, "expected stream sequence does not match"},
	ErrStreamSnapshot - codeFirst:                             {500, "snapshot failed: {err}"},
	ErrStreamSubjectOverlap - codeFirst:                       {400, "subjects overlap with an existing stream"},
	ErrStreamTemplateCreate - codeFirst:                       {500, "{err}"},
	ErrStreamTemplateDelete - codeFirst:                       {500, "{err}"},
	ErrStreamTemplateNotFound - codeFirst:                     {404, "template not found"},
	ErrStreamUpdate - codeFirst:                               {500, "{err}"},
	ErrStreamWrongLastMsgID - codeFirst:                       {400, "wrong last msg ID: {id}"},
	ErrStreamWrongLastSequence - codeFirst:                    {400, "wrong last sequence: {seq}"},
	ErrTempStorageFailed - codeFirst:                          {500, "JetStream unable to open temp storage for restore"},
	ErrTemplateNameNotMatchSubject - codeFirst:                {400, "template name in subject does not match request"},
	ErrStreamReplicasNotSupported - codeFirst:                 {500, "replicas > 1 not supported in non-clustered mode"},
	ErrPeerRemap - codeFirst:                                  {503, "peer remap failed"},
	ErrNotEnabled - codeFirst:                                 {503, "JetStream not enabled"},
	ErrStreamStoreFailed - codeFirst:                          {503, "{err}"},
	ErrConsumerConfigRequired - codeFirst:                     {400, "consumer config required"},
	ErrConsumerDeliverToWildcards - codeFirst:                 {400, "consumer deliver subject has wildcards"},
	ErrConsumerPushMaxWaiting - codeFirst:                     {400, "consumer in push mode can not set max waiting"},
	ErrConsumerDeliverCycle - codeFirst:                       {400, "consumer deliver subject forms a cycle"},
	ErrConsumerMaxPendingAckPolicyRequired - codeFirst:        {400, "consumer requires ack policy for max ack pending"},
	ErrConsumerSmallHeartbeat - codeFirst:                     {400, "consumer idle heartbeat needs to be >= 100ms"},
	ErrConsumerPullRequiresAck - codeFirst:                    {400, "consumer in pull mode requires explicit ack policy on workqueue stream"},
	ErrConsumerPullNotDurable - codeFirst:                     {400, "consumer in pull mode requires a durable name"},
	ErrConsumerPullWithRateLimit - codeFirst:                  {400, "consumer in pull mode can not have rate limit set"},
	ErrConsumerMaxWaitingNegative - codeFirst:                 {400, "consumer max waiting needs to be positive"},
	ErrConsumerHBRequiresPush - codeFirst:                     {400, "consumer idle heartbeat requires a push based consumer"},
	ErrConsumerFCRequiresPush - codeFirst:                     {400, "consumer flow control requires a push based consumer"},
	ErrConsumerDirectRequiresPush - codeFirst:                 {400, "consumer direct requires a push based consumer"},
	ErrConsumerDirectRequiresEphemeral - codeFirst:            {400, "consumer direct requires an ephemeral consumer"},
	ErrConsumerOnMapped - codeFirst:                           {400, "consumer direct on a mapped consumer"},
	ErrConsumerFilterNotSubset - codeFirst:                    {400, "consumer filter subject is not a valid subset of the interest subjects"},
	ErrConsumerInvalidPolicy - codeFirst:                      {400, "{err}"},
	ErrConsumerInvalidSampling - codeFirst:                    {400, "failed to parse consumer sampling configuration: {err}"},
	ErrStreamInvalid - codeFirst:                              {500, "stream not valid"},
	ErrStreamHeaderExceedsMaximum - codeFirst:                 {400, "header size exceeds maximum allowed of 64k"},
	ErrConsumerWQRequiresExplicitAck - codeFirst:              {400, "workqueue stream requires explicit ack"},
	ErrConsumerWQMultipleUnfiltered - codeFirst:               {400, "multiple non-filtered consumers not allowed on workqueue stream"},
	ErrConsumerWQConsumerNotUnique - codeFirst:                {400, "filtered consumer not unique on workqueue stream"},
	ErrConsumerWQConsumerNotDeliverAll - codeFirst:            {400, "consumer must be deliver all on workqueue stream"},
	ErrConsumerNameTooLong - codeFirst:                        {400, "consumer name is too long, maximum allowed is {max}"},
	ErrConsumerBadDurableName - codeFirst:                     {400, "durable name can not contain '.', '*', '>'"},
	ErrConsumerStoreFailed - codeFirst:                        {500, "error creating store for consumer: {err}"},
	ErrConsumerExistingActive - codeFirst:                     {400, "consumer already exists and is still active"},
	ErrConsumerReplacementWithDifferentName - codeFirst:       {400, "consumer replacement durable config not the same"},
	ErrConsumerDescriptionTooLong - codeFirst:                 {400, "consumer description is too long, maximum allowed is {max}"},
	ErrConsumerWithFlowControlNeedsHeartbeats - codeFirst:     {400, "consumer with flow control also needs heartbeats"},
	ErrStreamSealed - codeFirst:                               {400, "invalid operation on sealed stream"},
	ErrStreamPurgeFailed - codeFirst:                          {500, "{err}"},
	ErrStreamRollupFailed - codeFirst:                         {500, "{err}"},
	ErrConsumerInvalidDeliverSubject - codeFirst:              {400, "invalid push consumer deliver subject"},
	ErrStreamMaxBytesRequired - codeFirst:                     {400, "account requires a stream config to have max bytes set"},
	ErrConsumerMaxRequestBatchNegative - codeFirst:            {400, "consumer max request batch needs to be > 0"},
	ErrConsumerMaxRequestExpiresTooSmall - codeFirst:          {400, "consumer max request expires needs to be >= 1ms"},
	ErrConsumerMaxDeliverBackoff - codeFirst:                  {400, "max deliver is required to be > length of backoff values"},
	ErrStreamInfoMaxSubjects - codeFirst:                      {500, "subject details would exceed maximum allowed"},
	ErrStreamOffline - codeFirst:                              {500, "stream is offline"},
	ErrConsumerOffline - codeFirst:                            {500, "consumer is offline"},
	ErrNoLimits - codeFirst:                                   {400, "no JetStream default or applicable tiered limit present"},
	ErrConsumerMaxPendingAckExcess - codeFirst:                {400, "consumer max ack pending exceeds system limit of {limit}"},
	ErrStreamMaxStreamBytesExceeded - codeFirst:               {400, "stream max bytes exceeds account limit max stream bytes"},
	ErrStreamMoveAndScale - codeFirst:                         {400, "can not move and scale a stream in a single update"},
	ErrStreamMoveInProgress - codeFirst:                       {400, "stream move already in progress"},
	ErrConsumerMaxRequestBatchExceeded - codeFirst:            {400, "consumer max request batch exceeds server limit of {limit}"},
	ErrConsumerReplicasExceedsStream - codeFirst:              {400, "consumer config replica count exceeds parent stream"},
	ErrConsumerNameContainsPathSeparators - codeFirst:         {400, "Consumer name can not contain path separators"},
	ErrStreamNameContainsPathSeparators - codeFirst:           {400, "Stream name can not contain path separators"},
	ErrStreamReconfigureNotInProgress - codeFirst:             {400, "stream reconfiguration not in progress"},
	ErrStreamNameExistRestoreFailed - codeFirst:               {400, "stream name already in use, cannot restore"},
	ErrConsumerCreateFilterSubjectMismatch - codeFirst:        {400, "Consumer create request did not match filtered subject from create subject"},
	ErrConsumerCreateDurableAndNameMismatch - codeFirst:       {400, "Consumer Durable and Name have to be equal if both are provided"},
	ErrReplicasCountCannotBeNegative - codeFirst:              {400, "replicas count cannot be negative"},
	ErrConsumerReplicasShouldMatchStream - codeFirst:          {400, "consumer config replicas must match interest retention stream's replicas"},
	ErrConsumerMetadataLength - codeFirst:                     {400, "consumer metadata exceeds maximum size of {limit}"},
	ErrConsumerDuplicateFilterSubjects - codeFirst:            {400, "consumer cannot have both FilterSubject and FilterSubjects specified"},
	ErrConsumerMultipleFiltersNotAllowed - codeFirst:          {400, "consumer with multiple subject filters cannot use subject based API"},
	ErrConsumerOverlappingSubjectFilters - codeFirst:          {400, "consumer subject filters cannot overlap"},
	ErrConsumerEmptyFilter - codeFirst:                        {400, "consumer filter in FilterSubjects cannot be empty"},
	ErrSourceDuplicateDetected - codeFirst:                    {400, "duplicate source configuration detected"},
	ErrSourceInvalidStreamName - codeFirst:                    {400, "sourced stream name is invalid"},
	ErrMirrorInvalidStreamName - codeFirst:                    {400, "mirrored stream name is invalid"},
	ErrMirrorWithFirstSeq - codeFirst:                         {400, "stream mirrors can not have first sequence configured"},
	ErrSourceMultipleFiltersNotAllowed - codeFirst:            {400, "source with multiple subject transforms cannot also have a single subject filter"},
	ErrSourceInvalidSubjectFilter - codeFirst:                 {400, "source transform source: {err}"},
	ErrSourceInvalidTransformDestination - codeFirst:          {400, "source transform: {err}"},
	ErrSourceOverlappingSubjectFilters - codeFirst:            {400, "source filters can not overlap"},
	ErrConsumerAlreadyExists - codeFirst:                      {400, "consumer already exists"},
	ErrConsumerDoesNotExist - codeFirst:                       {400, "consumer does not exist"},
	ErrMirrorMultipleFiltersNotAllowed - codeFirst:            {400, "mirror with multiple subject transforms cannot also have a single subject filter"},
	ErrMirrorInvalidSubjectFilter - codeFirst:                 {400, "mirror transform source: {err}"},
	ErrMirrorOverlappingSubjectFilters - codeFirst:            {400, "mirror subject filters can not overlap"},
	ErrConsumerInactiveThresholdExcess - codeFirst:            {400, "consumer inactive threshold exceeds system limit of {limit}"},
	ErrMirrorInvalidTransformDestination - codeFirst:          {400, "mirror transform: {err}"},
	ErrStreamTransformInvalidSource - codeFirst:               {400, "stream transform source: {err}"},
	ErrStreamTransformInvalidDestination - codeFirst:          {400, "stream transform: {err}"},
	ErrPedantic - codeFirst:                                   {400, "pedantic mode: {err}"},
	ErrStreamDuplicateMessageConflict - codeFirst:             {409, "duplicate message id is in process"},
	ErrConsumerPriorityPolicyWithoutGroup - codeFirst:         {400, "Setting PriorityPolicy requires at least one PriorityGroup to be set"},
	ErrConsumerInvalidPriorityGroup - codeFirst:               {400, "Provided priority group does not exist for this consumer"},
	ErrConsumerEmptyGroupName - codeFirst:                     {400, "Group name cannot be an empty string"},
	ErrConsumerInvalidGroupName - codeFirst:                   {400, "Valid priority group name must match A-Z, a-z, 0-9, -_/=)+ and may not exceed 16 characters"},
	ErrStreamExpectedLastSeqPerSubjectNotReady - codeFirst:    {503, "expected last sequence per subject temporarily unavailable"},
	ErrStreamWrongLastSequenceConstant - codeFirst:            {400, "wrong last sequence"},
	ErrMessageTTLInvalid - codeFirst:                          {400, "invalid per-message TTL"},
	ErrMessageTTLDisabled - codeFirst:                         {400, "per-message TTL is disabled"},
	ErrStreamTooManyRequests - codeFirst:                      {429, "too many requests"},
	ErrMessageIncrDisabled - codeFirst:                        {400, "message counters is disabled"},
	ErrMessageIncrMissing - codeFirst:                         {400, "message counter increment is missing"},
	ErrMessageIncrPayload - codeFirst:                         {400, "message counter has payload"},
	ErrMessageIncrInvalid - codeFirst:                         {400, "message counter increment is invalid"},
	ErrMessageCounterBroken - codeFirst:                       {400, "message counter is broken"},
	ErrMirrorWithCounters - codeFirst:                         {400, "stream mirrors can not also calculate counters"},
	ErrAtomicPublishDisabled - codeFirst:                      {400, "atomic publish is disabled"},
	ErrAtomicPublishMissingSeq - codeFirst:                    {400, "atomic publish sequence is missing"},
	ErrAtomicPublishIncompleteBatch - codeFirst:               {400, "atomic publish batch is incomplete"},
	ErrAtomicPublishUnsupportedHeaderBatch - codeFirst:        {400, "atomic publish unsupported header used: {header}"},
	ErrConsumerPushWithPriorityGroup - codeFirst:              {400, "priority groups can not be used with push consumers"},
	ErrAtomicPublishInvalidBatchID - codeFirst:                {400, "atomic publish batch ID is invalid"},
	ErrStreamMinLastSeq - codeFirst:                           {412, "min last sequence"},
	ErrConsumerAckPolicyInvalid - codeFirst:                   {400, "consumer ack policy invalid"},
	ErrConsumerReplayPolicyInvalid - codeFirst:                {400, "consumer replay policy invalid"},
	ErrConsumerAckWaitNegative - codeFirst:                    {400, "consumer ack wait needs to be positive"},
	ErrConsumerBackOffNegative - codeFirst:                    {400, "consumer backoff needs to be positive"},
	ErrRequiredApiLevel - codeFirst:                           {412, "JetStream minimum api level required"},
	ErrMirrorWithMsgSchedules - codeFirst:                     {400, "stream mirrors can not also schedule messages"},
	ErrSourceWithMsgSchedules - codeFirst:                     {400, "stream source can not also schedule messages"},
	ErrMessageSchedulesDisabled - codeFirst:                   {400, "message schedules is disabled"},
	ErrMessageSchedulesPatternInvalid - codeFirst:             {400, "message schedules pattern is invalid"},
	ErrMessageSchedulesTargetInvalid - codeFirst:              {400, "message schedules target is invalid"},
	ErrMessageSchedulesTTLInvalid - codeFirst:                 {400, "message schedules invalid per-message TTL"},
	ErrMessageSchedulesRollupInvalid - codeFirst:              {400, "message schedules invalid rollup"},
	ErrStreamExpectedLastSeqPerSubjectInvalid - codeFirst:     {400, "missing sequence for expected last sequence per subject"},
	ErrStreamOfflineReason - codeFirst:                        {500, "stream is offline: {err}"},
	ErrConsumerOfflineReason - codeFirst:                      {500, "consumer is offline: {err}"},
	ErrConsumerPriorityGroupWithPolicyNone - codeFirst:        {400, "consumer can not have priority groups when policy is none"},
	ErrConsumerPinnedTTLWithoutPriorityPolicyNone - codeFirst: {400, "PinnedTTL cannot be set when PriorityPolicy is none"},
	ErrMirrorWithAtomicPublish - codeFirst:                    {400, "stream mirrors can not also use atomic publishing"},
	ErrAtomicPublishTooLargeBatch - codeFirst:                 {400, "atomic publish batch is too large: {size}"},
	ErrAtomicPublishInvalidBatchCommit - codeFirst:            {400, "atomic publish batch commit is invalid"},
	ErrAtomicPublishContainsDuplicateMessage - codeFirst:      {400, "atomic publish batch contains duplicate message id"},
	ErrClusterServerMemberChangeInflight - codeFirst:          {400, "cluster member change is in progress"},
	ErrMessageSchedulesSourceInvalid - codeFirst:              {400, "message schedules source is invalid"},
	ErrConsumerInvalidReset - codeFirst:                       {400, "invalid reset: {err}"},
	ErrBatchPublishDisabled - codeFirst:                       {400, "batch publish is disabled"},
	ErrBatchPublishInvalidPattern - codeFirst:                 {400, "batch publish pattern is invalid"},
	ErrBatchPublishInvalidBatchID - codeFirst:                 {400, "batch publish ID is invalid"},
	ErrBatchPublishUnknownBatchID - codeFirst:                 {400, "batch publish ID unknown"},
	ErrMirrorWithBatchPublish - codeFirst:                     {400, "stream mirrors can not also use batch publishing"},
	ErrAtomicPublishTooManyInflight - codeFirst:               {429, "atomic publish too many inflight"},
	ErrBatchPublishTooManyInflight - codeFirst:                {429, "batch publish too many inflight"},
	ErrMessageSchedulesSchedulerInvalid - codeFirst:           {400, "message schedules invalid scheduler"},
	ErrMirrorDurableConsumerCfgInvalid - codeFirst:            {400, "stream mirror consumer config is invalid"},
	ErrMirrorConsumerRequiresAckFC - codeFirst:                {400, "stream mirror consumer requires flow control ack policy"},
	ErrSourceDurableConsumerCfgInvalid - codeFirst:            {400, "stream source consumer config is invalid"},
	ErrSourceDurableConsumerDuplicateDetected - codeFirst:     {400, "duplicate stream source consumer detected"},
	ErrSourceConsumerRequiresAckFC - codeFirst:                {400, "stream source consumer requires flow control ack policy"},
	ErrConsumerAckFCRequiresPush - codeFirst:                  {400, "flow control ack policy requires a push based consumer"},
	ErrConsumerAckFCRequiresFC - codeFirst:                    {400, "flow control ack policy requires flow control"},
	ErrConsumerAckFCRequiresMaxAckPending - codeFirst:         {400, "flow control ack policy requires max ack pending"},
	ErrConsumerAckFCRequiresNoAckWait - codeFirst:             {400, "flow control ack policy requires unset ack wait"},
	ErrConsumerAckFCRequiresNoMaxDeliver - codeFirst:          {400, "flow control ack policy requires unset max deliver"},
	ErrMessageSchedulesTimeZoneInvalid - codeFirst:            {400, "message schedules time zone is invalid"},
	ErrClusterRescue - codeFirst:                              {400, "JetStream system rescue not applied: {err}"},
	ErrConsumerStreamIdentityMismatch - codeFirst:             {400, "consumer's stream identity does not match: {msg}"},
	ErrStreamReconfigureInProgress - codeFirst:                {400, "stream reconfiguration already in progress"},
	ErrMessageSourceHdrNotAllowed - codeFirst:                 {400, "message stream source header is not allowed"},
	ErrConsumerSourceStalled - codeFirst:                      {500, "stream source consumer stalled on flow control"},
	ErrConsumerSubjectLimitRequiresAck - codeFirst:            {400, "consumer max ack pending per subject requires explicit ack policy"},
	ErrConsumerSubjectLimitInvalid - codeFirst:                {400, "consumer max ack pending per subject is invalid: {err}"},
}
