# Flink elects its JobManager and records its checkpoints in Zoolog. flink.sh adds the addresses and directories.
high-availability.type: zookeeper
high-availability.cluster-id: running-count
high-availability.zookeeper.client.session-timeout: 15 s
# Keeps the job running while the client reconnects to another Zoolog node.
high-availability.zookeeper.client.tolerate-suspended-connections: true
zookeeper.sasl.disable: true

# The sink commits one Kafka transaction per checkpoint.
execution.checkpointing.interval: 2 s
execution.checkpointing.mode: EXACTLY_ONCE

# All processes use free ports on localhost.
jobmanager.rpc.address: localhost
jobmanager.bind-host: localhost
taskmanager.host: localhost
taskmanager.bind-host: localhost
rest.address: localhost
rest.bind-address: localhost
rest.bind-port: 0

# The scripts of a Flink distribution derive these from taskmanager.memory.process.size.
taskmanager.cpu.cores: 1
taskmanager.memory.task.heap.size: 256m
taskmanager.memory.task.off-heap.size: 0m
taskmanager.memory.framework.heap.size: 128m
taskmanager.memory.framework.off-heap.size: 128m
taskmanager.memory.managed.size: 32m
taskmanager.memory.network.min: 32m
taskmanager.memory.network.max: 32m
taskmanager.memory.jvm-metaspace.size: 256m
taskmanager.memory.jvm-overhead.min: 192m
taskmanager.memory.jvm-overhead.max: 192m
taskmanager.numberOfTaskSlots: 1
