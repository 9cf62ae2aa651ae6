apiVersion: v2
name: failoverd
description: Watches a primary region and carries out the disaster-recovery plan. Install it outside of that region.
version: 0.5.0
appVersion: 0.5.0
