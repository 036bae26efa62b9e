# Runs a migration on the cluster of either StatefulSet; see docs/containers.md. Adjust the image and the arguments.
# The pod joins as a replica, so it copies all data, never votes, and is removed after it has exited.
apiVersion: batch/v1
kind: Job
metadata: {name: migrate}
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      securityContext: {runAsUser: 33, runAsGroup: 33, fsGroup: 33}
      containers:
        - name: migrate
          image: registry.example/notes:1
          command: [dqlite-run, --single=migrate, --role, standby, --remove-after, 10s, --]
          args: [dqlite-ctl, sql, "CREATE TABLE IF NOT EXISTS tag(note INTEGER, name TEXT)"]  # or: [python3, manage.py, migrate]
          securityContext:
            runAsNonRoot: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
          env:
            - {name: DQLITE_DATABASE, value: /var/lib/app/app.db}
            - {name: DQLITE_LISTEN, value: ":9001"}
            - {name: DQLITE_JOIN, value: "notes-0.nodes:9001,notes-1.nodes:9001,notes-2.nodes:9001"}
            - {name: DQLITE_TLS, value: /etc/dqlite/cluster.key}
            - {name: DQLITE_LOG, value: stderr}
          volumeMounts:
            - {name: data, mountPath: /var/lib/app}
            - {name: key, mountPath: /etc/dqlite, readOnly: true}
      volumes:
        - name: data
          emptyDir: {}
        - name: key
          secret: {secretName: notes-key, defaultMode: 0440}
