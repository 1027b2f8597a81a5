module althing.dev/e2e/cluster/pause

go 1.27.0
