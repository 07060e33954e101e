# This folder is the chart, so that it has the alerts and the dashboard beside this file. See ../operating/helm.md.
apiVersion: v2
name: kiloraft
description: A sharded, strongly consistent key-value store that serves etcd's API
version: 0.16.0
appVersion: 0.16.0
