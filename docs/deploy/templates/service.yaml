{{- $name := include "kiloraft.name" . -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {app: {{ $name }}}
spec:
  clusterIP: None
  publishNotReadyAddresses: true # nodes must find each other before they are ready
  selector: {app: {{ $name }}}
  ports:
    - {name: kiloraft, port: 7400}
    - {name: http, port: 7401}
