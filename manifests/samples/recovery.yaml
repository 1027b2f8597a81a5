# The cluster of quickstart.yaml has lost two of its three members for good, with their volumes. The third one may go on with
# what it has, if you agree to what may be lost. Read docs/operate/disaster-recovery.md before.
#
#   what may be lost    kubectl get raftrecovery orders-2026-12 -o yaml
#   agree               write the words of status.consent into spec.consent
apiVersion: althing.dev/v1alpha1
kind: RaftRecovery
metadata:
  name: orders-2026-12
spec:
  clusterRef:
    name: orders
  lost: [orders-1, orders-2]
