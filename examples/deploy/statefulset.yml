# Runs examples/web in three pods, behind the service "notes". docs/containers.md has the commands.
# Adjust the image, the names, the resources and the application's probe.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: notes}
spec:
  replicas: 3
  serviceName: nodes
  podManagementPolicy: Parallel  # no pod is ready until it has found the other pods
  selector:
    matchLabels: {app: notes}
  template:
    metadata:
      labels: {app: notes}
    spec:
      securityContext: {runAsUser: 33, runAsGroup: 33, fsGroup: 33, fsGroupChangePolicy: OnRootMismatch}
      terminationGracePeriodSeconds: 60  # for preStop, the application and then the node
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: notes}
      containers:
        - name: notes
          image: registry.example/notes:1
          securityContext:
            runAsNonRoot: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
          resources:
            requests: {cpu: 100m, memory: 256Mi}
            limits: {memory: 1Gi}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - {name: DQLITE_DATABASE, value: /var/lib/app/app.db}
            - {name: DQLITE_LISTEN, value: ":9001"}
            - {name: DQLITE_ADVERTISE, value: "$(POD_NAME).nodes:9001"}  # a pod keeps this name when its address changes
            - {name: DQLITE_JOIN, value: "notes-0.nodes:9001,notes-1.nodes:9001,notes-2.nodes:9001"}
            - {name: DQLITE_REMOVE_AFTER, value: 1min}  # after scaling down; voters are never removed
            - {name: DQLITE_TLS, value: /etc/dqlite/cluster.key}
            - {name: DQLITE_HTTP, value: ":8008"}
            - {name: DQLITE_LOG, value: stderr}
          ports:
            - {name: web, containerPort: 8000}
            - {name: node, containerPort: 9001}
            - {name: status, containerPort: 8008}
          startupProbe:  # asks the application, so that a pod is not ready before that has started
            httpGet: {path: /up, port: web}
            periodSeconds: 2
            failureThreshold: 1800  # a new pod must copy the data within this time
          livenessProbe:  # a pod without a leader receives no requests, but is not restarted
            httpGet: {path: /health, port: status}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /ready, port: status}
            periodSeconds: 2
          lifecycle:
            preStop:  # the service needs a moment to stop sending requests here
              sleep: {seconds: 5}
          volumeMounts:
            - {name: data, mountPath: /var/lib/app}
            - {name: key, mountPath: /etc/dqlite, readOnly: true}
      volumes:
        - name: key
          secret: {secretName: notes-key, defaultMode: 0440}  # with fsGroup, because the node refuses a key that everybody can read
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
---
# Gives each pod a DNS name, such as notes-0.nodes.
apiVersion: v1
kind: Service
metadata: {name: nodes}
spec:
  clusterIP: None
  publishNotReadyAddresses: true  # the pods must find each other before they are ready
  selector: {app: notes}
  ports:
    - {name: node, port: 9001}
---
apiVersion: v1
kind: Service
metadata: {name: notes}
spec:
  selector: {app: notes}
  ports:
    - {name: web, port: 80, targetPort: web}
---
# Preserves the quorum while a Kubernetes node is drained.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: notes}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: notes}
