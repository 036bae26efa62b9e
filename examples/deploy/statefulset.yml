# Runs examples/web in three pods, behind the service "notes". Adjust the image (built by examples/web/Dockerfile), the names
# and the size of the volumes. Then run:
#
#   openssl genpkey -algorithm ed25519 -out cluster.key
#   kubectl create secret generic notes-key --from-file=cluster.key
#   kubectl apply -f statefulset.yml
#
# DQLITE_JOIN can also be the name of the headless service, nodes:9001, with DQLITE_LISTEN=$(POD_IP):9001 and no DQLITE_ADVERTISE.
# The cluster is then created when the name resolves to as many addresses as the parameter `voters` says. After an import, writes
# do not wait for the other pods in that case, so first wait until `dqlite-ctl status` shows three voters.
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
      securityContext: {runAsUser: 33, runAsGroup: 33, fsGroup: 33}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: notes}
      containers:
        - name: notes
          image: registry.example/notes
          securityContext:
            runAsNonRoot: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - {name: DQLITE_DATABASE, value: /var/lib/app/app.db}
            - {name: DQLITE_LISTEN, value: ":9001"}
            - {name: DQLITE_ADVERTISE, value: "$(POD_NAME).nodes:9001"}  # a pod keeps this name when its address changes
            - {name: DQLITE_JOIN, value: "notes-0.nodes:9001,notes-1.nodes:9001,notes-2.nodes:9001"}
            - {name: DQLITE_TLS, value: /etc/app/cluster.key}
            - {name: DQLITE_HTTP, value: ":8008"}
            - {name: DQLITE_LOG, value: stderr}
          ports:
            - {name: web, containerPort: 8000}
            - {name: node, containerPort: 9001}
            - {name: status, containerPort: 8008}
          startupProbe:
            httpGet: {path: /health, port: status}
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:  # a pod without a leader receives no requests, but is not restarted
            httpGet: {path: /health, port: status}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /ready, port: status}
            periodSeconds: 2
          volumeMounts:
            - {name: data, mountPath: /var/lib/app}
            - {name: key, mountPath: /etc/app, readOnly: true}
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
