#!/bin/sh
# Prints the status of the RDS instance $2 in the region $1, and its connections in the last hour. It changes nothing.
set -eu
aws cloudwatch get-metric-statistics --region "$1" --namespace AWS/RDS --metric-name DatabaseConnections \
  --dimensions "Name=DBInstanceIdentifier,Value=$2" --period 300 --statistics Average \
  --start-time "$(date -u -d '1 hour ago' +%FT%T)" --end-time "$(date -u +%FT%T)" \
  --output text --query 'sort_by(Datapoints, &Timestamp)[].[Timestamp, Average]'
aws rds describe-db-instances --region "$1" --db-instance-identifier "$2" \
  --output text --query 'DBInstances[0].[DBInstanceIdentifier, DBInstanceStatus, MultiAZ, AvailabilityZone]'
