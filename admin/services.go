package admin

import (
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/brokerd/brokerd/admin/migrate"
	"github.com/brokerd/brokerd/admin/trial"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// services holds the implementations of all services of adminv1.
//
// Each embeds the generated Unsafe interface instead of the Unimplemented struct, so that a missing
// method is a compile error. PeerServices copies them, so they hold changing state only by pointer.
type services struct {
	alteration alterationService
	backup     backupService
	binding    bindingService
	channel    channelService
	cluster    clusterService
	connection connectionService
	consumer   consumerService
	definition definitionService
	diagnostic diagnosticService
	exchange   exchangeService
	limit      limitService
	link       linkService
	loss       lossService
	member     memberService
	message    messageService
	migration  migrationService
	mqtt       mqttService
	node       nodeService
	parameter  parameterService
	permission permissionService
	policy     policyService
	preview    previewService
	queue      queueService
	record     recordService
	standby    standbyService
	stream     streamService
	trial      trialService
	undo       undoService
	upgrade    upgradeService
	user       userService
	vhost      vhostService
	watch      watchService
}

// newServices gives each service its dependencies. The Server shares the departures with them.
func newServices(o Options, sm *sampler, migrations *migrate.Service) (*services, *departures) {
	s := new(services)
	others := &peers{broker: o.Broker, log: o.Logger, connect: o.Peers}
	lister := &queueLister{broker: o.Broker, started: sm.started, meter: sm.meter}
	dep := &departures{broker: o.Broker, amqp: o.AMQP, log: o.Logger, members: &s.member}

	s.alteration = alterationService{broker: o.Broker, peers: others, previews: &s.preview}
	s.backup = backupService{broker: o.Broker, peers: others, definitions: &s.definition, pair: o.Standby, loss: &s.loss,
		turns: newBackupTurns(o.Standby.Memory())}
	s.binding = bindingService{broker: o.Broker}
	s.channel = channelService{broker: o.Broker, amqp: o.AMQP, meter: sm.meter, peers: others}
	s.cluster = clusterService{broker: o.Broker, peers: others, sampler: sm, departures: dep, join: o.Join}
	s.connection = connectionService{broker: o.Broker, amqp: o.AMQP, meter: sm.meter, peers: others}
	s.consumer = consumerService{broker: o.Broker, amqp: o.AMQP, peers: others}
	s.definition = definitionService{broker: o.Broker, log: o.Logger, previews: &s.preview}
	s.diagnostic = diagnosticService{broker: o.Broker, amqp: o.AMQP, host: o.Host, started: sm.started, meter: sm.meter, peers: others,
		sampler: sm, lister: lister, logs: o.Logs, migrations: migrations, links: &s.link, node: &s.node, consumers: &s.consumer, loss: &s.loss,
		collectCluster: s.collectCluster, members: &s.member, standby: &s.standby, connections: &s.connection}
	s.exchange = exchangeService{broker: o.Broker, meter: sm.meter, peers: others}
	s.limit = limitService{broker: o.Broker}
	s.link = linkService{broker: o.Broker, started: sm.started, peers: others, supervisor: o.Links}
	s.loss = lossService{broker: o.Broker, peers: others, undo: &s.undo}
	s.member = memberService{broker: o.Broker, peers: others}
	s.message = messageService{broker: o.Broker, amqp: o.AMQP, peers: others}
	s.migration = migrationService{broker: o.Broker, peers: others, migrations: migrations}
	s.mqtt = mqttService{broker: o.Broker, amqp: o.AMQP, meter: sm.meter, peers: others, queues: &s.queue}
	s.node = nodeService{broker: o.Broker, amqp: o.AMQP, host: o.Host, log: o.Logger, started: sm.started, meter: sm.meter,
		peers: others, sampler: sm, departures: dep, logins: new(loginBase), announced: new(atomic.Pointer[time.Time]), control: o.Control,
		applyPlugins: o.ApplyPlugins}
	s.parameter = parameterService{broker: o.Broker}
	s.permission = permissionService{broker: o.Broker}
	s.policy = policyService{broker: o.Broker, amqp: o.AMQP}
	s.preview = previewService{broker: o.Broker, queues: &s.queue, losses: &s.loss, undo: &s.undo}
	s.queue = queueService{broker: o.Broker, amqp: o.AMQP, meter: sm.meter, index: sm.index, peers: others, lister: lister}
	s.record = recordService{broker: o.Broker, amqp: o.AMQP, peers: others}
	s.standby = standbyService{pair: o.Standby, peers: others, returning: make(fifoSemaphore, 1)}
	s.stream = streamService{broker: o.Broker}
	s.trial = trialService{broker: o.Broker, amqp: o.AMQP, host: o.Host, started: sm.started, peers: others,
		trials: trial.New(o.Broker, migrations, s.trial.tendAll, o.Logger)}
	s.undo = undoService{broker: o.Broker, peers: others}
	s.upgrade = upgradeService{broker: o.Broker, previews: &s.preview, queues: &s.queue, links: &s.link, pair: o.Standby}
	s.user = userService{broker: o.Broker, peers: others}
	s.vhost = vhostService{broker: o.Broker, meter: sm.meter, peers: others, sampler: sm}
	s.watch = watchService{broker: o.Broker, peers: others, logs: o.Logs, node: &s.node, watchers: new(atomic.Int64)}
	return s, dep
}

func (s *services) register(r grpc.ServiceRegistrar) {
	r = wrapped{ServiceRegistrar: r, around: guard}
	adminv1.RegisterAlterationServiceServer(r, &s.alteration)
	adminv1.RegisterBackupServiceServer(r, &s.backup)
	adminv1.RegisterBindingServiceServer(r, &s.binding)
	adminv1.RegisterChannelServiceServer(r, &s.channel)
	adminv1.RegisterClusterServiceServer(r, &s.cluster)
	adminv1.RegisterConnectionServiceServer(r, &s.connection)
	adminv1.RegisterConsumerServiceServer(r, &s.consumer)
	adminv1.RegisterDefinitionServiceServer(r, &s.definition)
	adminv1.RegisterDiagnosticServiceServer(r, &s.diagnostic)
	adminv1.RegisterExchangeServiceServer(r, &s.exchange)
	adminv1.RegisterLimitServiceServer(r, &s.limit)
	adminv1.RegisterLinkServiceServer(r, &s.link)
	adminv1.RegisterLossServiceServer(r, &s.loss)
	adminv1.RegisterMemberServiceServer(r, &s.member)
	adminv1.RegisterMessageServiceServer(r, &s.message)
	adminv1.RegisterMigrationServiceServer(r, &s.migration)
	adminv1.RegisterMQTTServiceServer(r, &s.mqtt)
	adminv1.RegisterNodeServiceServer(r, &s.node)
	adminv1.RegisterParameterServiceServer(r, &s.parameter)
	adminv1.RegisterPermissionServiceServer(r, &s.permission)
	adminv1.RegisterPolicyServiceServer(r, &s.policy)
	adminv1.RegisterPreviewServiceServer(r, &s.preview)
	adminv1.RegisterQueueServiceServer(r, &s.queue)
	adminv1.RegisterRecordServiceServer(r, &s.record)
	adminv1.RegisterStandbyServiceServer(r, &s.standby)
	adminv1.RegisterStreamServiceServer(r, &s.stream)
	adminv1.RegisterTrialServiceServer(r, &s.trial)
	adminv1.RegisterUndoServiceServer(r, &s.undo)
	adminv1.RegisterUpgradeServiceServer(r, &s.upgrade)
	adminv1.RegisterUserServiceServer(r, &s.user)
	adminv1.RegisterVHostServiceServer(r, &s.vhost)
	adminv1.RegisterWatchServiceServer(r, &s.watch)
}
