apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
clusterDNS: [10.244.0.1]
clusterDomain: cluster.local
resolvConf: ""
featureGates: {KubeletInUserNamespace: true}  # tolerates settings that the sandbox may not change
oomScoreAdj: 0
failSwapOn: false
volumePluginDir: /run/plugins
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 100Mi}
authentication: {anonymous: {enabled: true}}
authorization: {mode: AlwaysAllow}
