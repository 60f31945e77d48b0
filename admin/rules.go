package admin

import (
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// rule says who may use a method (docs/behaviour.md 15.4).
type rule struct {
	tag tag
	// free is set for methods about one virtual host. A user without this tag needs a permission
	// entry there, and lists show only the virtual hosts with such an entry. Access to single
	// objects is checked as for an AMQP connection.
	free tag
	// change says that the method changes something, so that it is logged.
	change bool
	// whole lets a call finish although its caller loses the right meanwhile. It is for methods that
	// can change the caller's own user, and would otherwise cut themselves short.
	whole bool
}

const prefix = "/brokerd.admin.v1."

// rules lists all methods. Handlers make the finer checks: ownership of connections, visibility of
// vhosts, operator policies and global parameters.
var rules = map[string]rule{
	prefix + "ClusterService/GetClusterStatus": {tag: monitoring},
	prefix + "ClusterService/ListNodes":        {tag: monitoring},
	prefix + "ClusterService/JoinCluster":      {tag: administrator, change: true, whole: true},
	prefix + "ClusterService/LeaveCluster":     {tag: administrator, change: true, whole: true},
	prefix + "ClusterService/RemoveNode":       {tag: administrator, change: true},
	prefix + "ClusterService/TransferLeader":   {tag: administrator, change: true},
	prefix + "ClusterService/RebalanceQueues":  {tag: administrator, change: true},

	prefix + "UpgradeService/PlanUpgrade":      {tag: monitoring},
	prefix + "UpgradeService/FinishUpgrade":    {tag: administrator, change: true},
	prefix + "UpgradeService/HoldUpgrade":      {tag: administrator, change: true},
	prefix + "UpgradeService/RestoreBehaviour": {tag: administrator, change: true},

	prefix + "NodeService/GetNodeStatus":  {tag: monitoring},
	prefix + "NodeService/DrainNode":      {tag: administrator, change: true},
	prefix + "NodeService/ResumeNode":     {tag: administrator, change: true},
	prefix + "NodeService/AdjustNode":     {tag: administrator, change: true},
	prefix + "NodeService/ControlNode":    {tag: administrator, change: true, whole: true},
	prefix + "NodeService/ResetLogins":    {tag: administrator, change: true, whole: true},
	prefix + "NodeService/GetEnvironment": {tag: administrator},

	prefix + "TrialService/StartTrial": {tag: administrator, change: true, whole: true},
	prefix + "TrialService/GetTrial":   {tag: monitoring},
	prefix + "TrialService/StopTrial":  {tag: administrator, change: true},
	prefix + "TrialService/ClearTrial": {tag: administrator, change: true},
	prefix + "TrialService/TendTrial":  {tag: administrator, change: true},

	prefix + "NodeService/ExplainLogin":    {tag: administrator},
	prefix + "NodeService/ClearLoginCache": {tag: administrator, change: true},

	prefix + "MigrationService/PlanMigration":  {tag: administrator},
	prefix + "MigrationService/StartMigration": {tag: administrator, change: true, whole: true},
	prefix + "MigrationService/MigrateBack":    {tag: administrator, change: true},
	prefix + "MigrationService/GetMigration":   {tag: monitoring},
	prefix + "MigrationService/EndMigration":   {tag: administrator, change: true},

	prefix + "StandbyService/GetStandby":     {tag: monitoring},
	prefix + "StandbyService/FollowPrimary":  {tag: administrator, change: true, whole: true},
	prefix + "StandbyService/SwitchOver":     {tag: administrator, change: true},
	prefix + "StandbyService/PromoteStandby": {tag: administrator, change: true},
	prefix + "StandbyService/RescueMessages": {tag: administrator, change: true},
	prefix + "StandbyService/HandBack":       {tag: administrator, change: true},
	prefix + "StandbyService/DetachStandby":  {tag: administrator, change: true},
	prefix + "StandbyService/Replicate":      {tag: administrator},

	prefix + "VHostService/ListVHosts":  {tag: management},
	prefix + "VHostService/GetVHost":    {tag: management},
	prefix + "VHostService/PutVHost":    {tag: administrator, change: true},
	prefix + "VHostService/DeleteVHost": {tag: administrator, change: true},

	prefix + "UserService/ListUsers":      {tag: administrator},
	prefix + "UserService/GetUser":        {tag: administrator},
	prefix + "UserService/GetCurrentUser": {tag: anyTag},
	prefix + "UserService/PutUser":        {tag: administrator, change: true, whole: true},
	prefix + "UserService/DeleteUser":     {tag: administrator, change: true, whole: true},
	prefix + "UserService/SetPassword":    {tag: administrator, change: true},
	prefix + "UserService/SetUserTags":    {tag: administrator, change: true, whole: true},
	prefix + "UserService/CheckPassword":  {tag: administrator},

	prefix + "PermissionService/ListPermissions":      {tag: administrator},
	prefix + "PermissionService/SetPermission":        {tag: administrator, change: true},
	prefix + "PermissionService/ClearPermission":      {tag: administrator, change: true},
	prefix + "PermissionService/ListTopicPermissions": {tag: administrator},
	prefix + "PermissionService/SetTopicPermission":   {tag: administrator, change: true},
	prefix + "PermissionService/ClearTopicPermission": {tag: administrator, change: true},

	prefix + "ExchangeService/ListExchanges":   {tag: management, free: monitoring},
	prefix + "ExchangeService/GetExchange":     {tag: management, free: monitoring},
	prefix + "ExchangeService/DeclareExchange": {tag: management, free: administrator, change: true},
	prefix + "ExchangeService/ConvertExchange": {tag: administrator, change: true},
	prefix + "ExchangeService/DeleteExchange":  {tag: management, free: administrator, change: true},

	prefix + "QueueService/ListQueues":       {tag: management, free: monitoring},
	prefix + "QueueService/GetQueue":         {tag: management, free: monitoring},
	prefix + "QueueService/CountPublishers":  {tag: monitoring},
	prefix + "QueueService/DeclareQueue":     {tag: management, free: administrator, change: true},
	prefix + "QueueService/DeleteQueue":      {tag: management, free: administrator, change: true},
	prefix + "QueueService/PurgeQueue":       {tag: management, free: administrator, change: true},
	prefix + "QueueService/MoveQueue":        {tag: administrator, change: true},
	prefix + "QueueService/ConvertQueue":     {tag: administrator, change: true},
	prefix + "QueueService/GetMessageGroups": {tag: management, free: administrator},
	prefix + "QueueService/PeekMessages":     {tag: management, free: administrator},
	prefix + "QueueService/GetMessages":      {tag: management, free: administrator, change: true},
	prefix + "QueueService/RedriveMessages":  {tag: management, free: administrator, change: true},

	prefix + "QueueService/PauseQueue":          {tag: management, free: administrator, change: true},
	prefix + "QueueService/ResumeQueue":         {tag: management, free: administrator, change: true},
	prefix + "QueueService/ListDelayedMessages": {tag: management, free: administrator},
	prefix + "QueueService/DeleteMessage":       {tag: management, free: administrator, change: true},
	prefix + "QueueService/ReleaseMessage":      {tag: management, free: administrator, change: true},
	prefix + "QueueService/MoveMessage":         {tag: management, free: administrator, change: true},

	prefix + "AlterationService/AlterArguments":      {tag: management, free: administrator, change: true},
	prefix + "AlterationService/ListFormerArguments": {tag: management, free: monitoring},

	prefix + "UndoService/ListKept":    {tag: management, free: administrator},
	prefix + "UndoService/RestoreKept": {tag: management, free: administrator, change: true},
	prefix + "UndoService/EraseKept":   {tag: management, free: administrator, change: true},

	prefix + "StreamService/ReadStream":        {tag: management, free: administrator},
	prefix + "StreamService/ListSuperStreams":  {tag: management, free: monitoring},
	prefix + "StreamService/ResetOffset":       {tag: management, free: administrator, change: true},
	prefix + "StreamService/DeleteOffset":      {tag: management, free: administrator, change: true},
	prefix + "StreamService/TrimStream":        {tag: management, free: administrator, change: true},
	prefix + "StreamService/CreateSuperStream": {tag: management, free: administrator, change: true},
	prefix + "StreamService/DeleteSuperStream": {tag: management, free: administrator, change: true},

	prefix + "MemberService/ListMembers":        {tag: management, free: monitoring},
	prefix + "MemberService/ChangeMembers":      {tag: administrator, change: true},
	prefix + "MemberService/TransferLeadership": {tag: administrator, change: true},
	prefix + "MemberService/RecoverQueues":      {tag: administrator, change: true},

	prefix + "BindingService/ListBindings":   {tag: management, free: monitoring},
	prefix + "BindingService/DeclareBinding": {tag: management, free: administrator, change: true},
	prefix + "BindingService/DeleteBinding":  {tag: management, free: administrator, change: true},

	prefix + "PreviewService/PreviewPolicy":     {tag: policymaker, free: administrator},
	prefix + "PreviewService/PreviewConversion": {tag: administrator},
	prefix + "PreviewService/PreviewRemoval":    {tag: management, free: administrator},

	prefix + "PolicyService/ListPolicies":         {tag: management, free: monitoring},
	prefix + "PolicyService/GetPolicy":            {tag: management, free: monitoring},
	prefix + "PolicyService/PutPolicy":            {tag: policymaker, free: administrator, change: true},
	prefix + "PolicyService/DeletePolicy":         {tag: policymaker, free: administrator, change: true},
	prefix + "PolicyService/GetEffectiveSettings": {tag: management, free: monitoring},

	prefix + "ParameterService/ListParameters":  {tag: policymaker, free: administrator},
	prefix + "ParameterService/GetParameter":    {tag: policymaker, free: administrator},
	prefix + "ParameterService/PutParameter":    {tag: policymaker, free: administrator, change: true},
	prefix + "ParameterService/DeleteParameter": {tag: policymaker, free: administrator, change: true},

	prefix + "LinkService/ListLinks":   {tag: monitoring},
	prefix + "LinkService/RestartLink": {tag: monitoring, free: administrator, change: true},

	prefix + "LossService/ListLosses": {tag: management, free: monitoring},
	prefix + "LossService/GetBooks":   {tag: management, free: monitoring},

	prefix + "LimitService/ListVHostLimits":  {tag: management, free: monitoring},
	prefix + "LimitService/SetVHostLimits":   {tag: administrator, change: true},
	prefix + "LimitService/ClearVHostLimits": {tag: administrator, change: true},
	prefix + "LimitService/ListUserLimits":   {tag: management},
	prefix + "LimitService/SetUserLimits":    {tag: administrator, change: true},
	prefix + "LimitService/ClearUserLimits":  {tag: administrator, change: true},

	prefix + "ConnectionService/ListConnections":  {tag: management, free: monitoring},
	prefix + "ConnectionService/GetConnection":    {tag: management},
	prefix + "ConnectionService/CloseConnection":  {tag: management, change: true},
	prefix + "ConnectionService/CloseConnections": {tag: management, change: true},

	prefix + "ChannelService/ListChannels": {tag: management, free: monitoring},

	prefix + "ConsumerService/ListConsumers": {tag: management, free: monitoring},

	prefix + "MessageService/PublishMessage": {tag: management, free: administrator, change: true},
	prefix + "MessageService/ExplainRoute":   {tag: management, free: monitoring},
	prefix + "MessageService/TraceMessages":  {tag: administrator},

	prefix + "RecordService/GetMessageHistory": {tag: management, free: administrator},
	prefix + "RecordService/GetAudit":          {tag: administrator},
	prefix + "RecordService/GetRecorders":      {tag: monitoring},

	prefix + "DefinitionService/ExportDefinitions": {tag: administrator},
	prefix + "DefinitionService/ImportDefinitions": {tag: administrator, change: true, whole: true},
	prefix + "DefinitionService/DiffDefinitions":   {tag: management, free: administrator},
	prefix + "DefinitionService/ApplyDefinitions":  {tag: management, free: administrator, change: true, whole: true},

	prefix + "MQTTService/ListMQTTSessions":  {tag: management, free: monitoring},
	prefix + "MQTTService/GetMQTTClient":     {tag: management, free: monitoring},
	prefix + "MQTTService/DeleteMQTTSession": {tag: management, free: administrator, change: true},
	prefix + "MQTTService/ListRetained":      {tag: management, free: administrator},
	prefix + "MQTTService/DeleteRetained":    {tag: management, free: administrator, change: true},

	prefix + "BackupService/ListBackup":    {tag: administrator},
	prefix + "BackupService/CheckTransit":  {tag: administrator},
	prefix + "BackupService/SaveQueue":     {tag: administrator},
	prefix + "BackupService/ReportBackup":  {tag: administrator},
	prefix + "BackupService/BeginRestore":  {tag: administrator, change: true},
	prefix + "BackupService/FinishRestore": {tag: administrator, change: true},
	prefix + "BackupService/RestoreQueue":  {tag: administrator, change: true},

	prefix + "BackupService/CheckRestore":           {tag: administrator},
	prefix + "BackupService/BeginQueueRestore":      {tag: administrator, change: true},
	prefix + "BackupService/RestoreFormerArguments": {tag: administrator, change: true},

	prefix + "DiagnosticService/CollectSupport": {tag: administrator, change: true}, // it leaves a record
	prefix + "DiagnosticService/GetProfile":     {tag: administrator},
	prefix + "DiagnosticService/Diagnose":       {tag: monitoring},
	prefix + "DiagnosticService/GetTimeline":    {tag: management, free: monitoring},
	prefix + "DiagnosticService/CheckHealth":    {tag: monitoring},

	prefix + "WatchService/WatchEvents": {tag: monitoring},
	prefix + "WatchService/WatchRates":  {tag: monitoring},
	prefix + "WatchService/WatchLogs":   {tag: administrator},

	prefix + "WatchService/WatchTopology": {tag: management, free: monitoring},

	// Reflection reveals no more than the source code.
	"/grpc.reflection.v1.ServerReflection/ServerReflectionInfo":      {tag: anyTag},
	"/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo": {tag: anyTag},
}

// open methods need no login, so that a supervisor can check the health of a node, and the clusters
// of a pair can exchange their signed roles.
var open = map[string]bool{
	prefix + "StandbyService/Fence": true,
	"/grpc.health.v1.Health/Check":  true,
	"/grpc.health.v1.Health/Watch":  true,
	"/grpc.health.v1.Health/List":   true,
}

// vhostOf returns the field vhost of a request or of the object in it. ok is false if empty.
func vhostOf(request any) (vhost string, ok bool) {
	m, is := request.(proto.Message)
	if !is {
		return "", false
	}
	r := m.ProtoReflect()
	if vhost, ok = vhostField(r); ok {
		return vhost, vhost != ""
	}
	fields := r.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		if f.Kind() != protoreflect.MessageKind || f.IsList() || f.IsMap() {
			continue
		}
		if vhost, ok := vhostField(r.Get(f).Message()); ok {
			return vhost, vhost != ""
		}
	}
	return "", false
}

func vhostField(m protoreflect.Message) (string, bool) {
	f := m.Descriptor().Fields().ByName("vhost")
	if f == nil || f.Kind() != protoreflect.StringKind {
		return "", false
	}
	return m.Get(f).String(), true
}
