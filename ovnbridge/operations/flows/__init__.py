"""Reads flow records for the commands and the console. This is the whole path of a record:

    in the controller
      compile/policies/flow_records   gives each ACL a number, with which OVN samples the packets that the ACL decides
    on each node
      node/compile/flow_export        makes ovs-vswitchd send the samples to the agent, as IPFIX
      node/flows/recorder             decodes and classifies each sample, and keeps it as a `Record` in a ring

A `Record` has addresses and a rule number, but no names. It becomes a `Flow`, with pods and policies, in one of two
ways. Both name it with `controller/flow_names`.

    from the agents                                  through an export
      node/flows/serving   answers POST /flows         node/flows/export   gets names from the controller, and writes
      agents               sends that request          streams             removes compression and framing
      polling              names the records, with     envelopes           removes what logs put around a line
                           `addresses` and `rules`     files               skips repeated and damaged lines
      reader               watches the cluster

`source` opens either way, or the flows that a sysdump has stored, as one `FlowSource`. Its consumers are:

    command                prints flows (`text`)
    operations/policy      counts connections (`tally`) for `policy suggest` and `policy diff`
    console/connections    keeps one row for each connection, with its times (`timeline`)

They share `flow` and `filters`, which select flows, and `coverage`, which states the period that an answer covers.
`model/flows` has what the processes agree on: the numbers, the requests, and the JSON form of a `Flow`.
"""
