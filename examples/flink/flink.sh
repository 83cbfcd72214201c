#!/bin/sh
# Builds and runs the Flink examples without a Flink distribution. See docs/using/stream-processing.md.
set -eu
cd "$(dirname "$0")"
kafka=${ZOOLOG_KAFKA:-localhost:9092}

run() {
    exec java -Xmx768m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 --add-opens java.base/java.util=ALL-UNNAMED \
        -Dorg.slf4j.simpleLogger.defaultLogLevel="${FLINK_LOG_LEVEL:-warn}" -cp 'target/classes:target/lib/*' "$@"
}

# Starts a process of the Flink cluster, with config.yaml and the settings that depend on this host.
start() {
    class=$1
    shift
    run "$class" --configDir . \
        -D high-availability.zookeeper.quorum="${ZOOLOG_ZK:-localhost:2181}" \
        -D high-availability.storageDir="file://$PWD/target/state/ha" \
        -D execution.checkpointing.dir="file://$PWD/target/state/checkpoints" \
        -D io.tmp.dirs="$PWD/target/tmp" "$@"
}

case ${1:-} in
    build)
        mkdir -p target/tmp
        mvn -q -B org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies -DoutputDirectory=target/lib
        javac -proc:none -cp 'target/lib/*' -d target/classes ./*.java
        ;;
    jobmanager)
        start org.apache.flink.container.entrypoint.StandaloneApplicationClusterEntryPoint --job-classname RunningCount "$kafka"
        ;;
    taskmanager) start org.apache.flink.runtime.taskexecutor.TaskManagerRunner ;;
    sql) run -Djava.io.tmpdir="$PWD/target/tmp" ZnodesSql "$kafka" ;;
    *) echo "usage: flink.sh build|jobmanager|taskmanager|sql" >&2 && exit 2 ;;
esac
