# The C++ tests that are marked as slow, as patterns of --gtest_filter. slow_NAME applies to segue_NAME_tests. All other
# tests are in the default set. See "Default and slow tests" in README.md.
set(slow_cluster
  Backup.OnlineBackupHasEveryConfirmedMessageWithoutGaps
  BenchInterrupt.StopsWhileWaitingForConfirms
  FullDisk.*  # needs root
  LostCatalog.*
  NodeMemory.*
  SegueUpResize.*
  ShardMoveProcesses.BoundsWalAndMemory*
  SlowClients*
  SlowLinks.*
  VanishingSessions.*)
set(slow_conformance */WrongModel.* Conformance.RandomProgramsMatchTheModel Conformance.VirtualHostsAreIsolated)
set(slow_guide Guide.TutorialOutputMatchesThePage)
set(slow_node MemoryDataCenterProperty.KeepsGuarantees* MessageGroupsProperty.GroupsAreExclusive*)
set(slow_semantics *.Line28ArriveExactlyOnceAcrossNodeCrashes *.Line31BackoffSurvivesANodeKill)
set(slow_simulation
  */CrashAtEachStep.OfAMove/*
  */SlowNode.*
  CatchUpScenario.*
  MqttSimulation.Qos2IsExactlyOnceAndInOrder
  Scenario.01_*
  Scenario.14_*
  Scenario.16_*
  Scenario.18_*
  Simulation.ASeedDeterminesTheHistory
  Simulation.RandomRunsReachTheInterestingEvents)
set(slow_storage
  */SegmentedQueueCrash.*/Interval
  */SegmentedQueueCrash.*/None
  *.SurvivesNoSpaceAt*
  SegmentGcCrash.LosesNothingOnPowerLossInALongRun
  WalRecovery.AfterAKillABitFlip*)

# The simulator's seeds and the crash sweeps are divided into shares. Share 0 is their short form in the default set.
foreach(share RANGE 1 7)
  list(APPEND slow_simulation Seeds/*/${share})
  list(APPEND slow_storage Share/*/${share})
endforeach()
