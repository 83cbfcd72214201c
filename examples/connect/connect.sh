#!/bin/sh
# Installs and runs a Kafka Connect worker without a Kafka distribution. See docs/using/kafka-connect.md.
set -eu

# Copies the jars of a profile of pom.xml into a subdirectory of ./connect.
copy() {
    profile=$1 directory=$2
    shift 2
    mvn -q -B -f "$(dirname "$0")/pom.xml" -P "$profile" org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies \
        -DoutputDirectory="$PWD/connect/$directory" "$@"
}

case ${1:-} in
    install)
        copy worker libs
        for plugin in debezium iceberg; do
            # The worker provides these to every plugin.
            copy "$plugin" "plugins/$plugin" -DexcludeGroupIds=org.apache.kafka,org.slf4j
        done
        ;;
    worker)
        exec java -Xmx768m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Dorg.slf4j.simpleLogger.defaultLogLevel="${CONNECT_LOG_LEVEL:-warn}" \
            -cp 'connect/libs/*' org.apache.kafka.connect.cli.ConnectDistributed "${2:?the file of worker properties is missing}"
        ;;
    *) echo "usage: connect.sh install | connect.sh worker FILE" >&2 && exit 2 ;;
esac
