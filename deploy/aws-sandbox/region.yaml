AWSTemplateFormatVersion: "2010-09-09"
Description: One region of the failoverd sandbox. prove.py creates it twice, and removes it.

Parameters:
  Name:
    Type: String
    Description: The name of the sandbox, and of its database, group, load balancer, topic and role.
    AllowedPattern: failoverd-sandbox-[a-z0-9]{8}
  Kind:
    Type: String
    Description: RDS with an Auto Scaling group, or an Aurora global database with an ECS service.
    AllowedValues: [rds, aurora]
  EngineVersion:
    Type: String
  AllowFrom:
    Type: String
    Description: The addresses that may reach the load balancer, as a CIDR block.
  SourceDatabase:
    Type: String
    Description: In the second region, the ARN of the first region's DB instance.
    Default: ""
  Password:
    Type: String
    Description: The master password, with which the application logs in.
    NoEcho: true
  ZoneA:
    Type: AWS::EC2::AvailabilityZone::Name
  ZoneB:
    Type: AWS::EC2::AvailabilityZone::Name
  Image:
    Type: AWS::SSM::Parameter::Value<AWS::EC2::Image::Id>
    Default: /aws/service/ami-amazon-linux-latest/al2023-ami-kernel-default-arm64
  Program:
    Type: String
    Description: The application. It finds its database through PGHOST and PGPASSWORD.
    Default: |
      """/health, /write/ROW and /rows use the region's PostgreSQL. Any other path always succeeds."""
      import contextlib, http.server, psycopg2

      def query(sql, *values):
          options = dict(user="postgres", connect_timeout=2)
          with contextlib.closing(psycopg2.connect(**options)) as database, database, database.cursor() as cursor:
              cursor.execute(sql, values)
              return " ".join(str(row[0]) for row in cursor.fetchall())

      def answer(path):
          if path.startswith("/write/"):
              create = "CREATE TABLE IF NOT EXISTS written (row bigint);"
              return query(create + "INSERT INTO written VALUES (%s) RETURNING row", int(path[7:]))
          sql = {"/health": "SELECT 1", "/rows": "SELECT row FROM written"}.get(path)
          return query(sql) if sql else ""

      class Handler(http.server.BaseHTTPRequestHandler):
          def do_GET(self):
              try:
                  status, body = 200, answer(self.path).encode()
              except psycopg2.Error:
                  status, body = 503, b""
              self.send_response(status)
              self.send_header("Content-Length", str(len(body)))
              self.end_headers()
              self.wfile.write(body)

      http.server.ThreadingHTTPServer(("", 8080), Handler).serve_forever()

Conditions:
  IsFirst: !Equals [!Ref SourceDatabase, ""]
  IsRds: !Equals [!Ref Kind, rds]
  IsAurora: !Equals [!Ref Kind, aurora]
  IsFirstAurora: !And [{ Condition: IsFirst }, { Condition: IsAurora }]

Resources:
  Vpc:
    Type: AWS::EC2::VPC
    Properties:
      CidrBlock: 10.0.0.0/24
      EnableDnsHostnames: true
      EnableDnsSupport: true
  Gateway:
    Type: AWS::EC2::InternetGateway
  GatewayAttachment:
    Type: AWS::EC2::VPCGatewayAttachment
    Properties: { VpcId: !Ref Vpc, InternetGatewayId: !Ref Gateway }
  Routes:
    Type: AWS::EC2::RouteTable
    Properties: { VpcId: !Ref Vpc }
  DefaultRoute:
    Type: AWS::EC2::Route
    DependsOn: GatewayAttachment
    Properties: { RouteTableId: !Ref Routes, DestinationCidrBlock: 0.0.0.0/0, GatewayId: !Ref Gateway }
  # The application's machines get their packages through this, because only the load balancer has public addresses.
  Packages:
    Type: AWS::EC2::VPCEndpoint
    Properties:
      VpcId: !Ref Vpc
      ServiceName: !Sub com.amazonaws.${AWS::Region}.s3
      RouteTableIds: [!Ref Routes]
  SubnetA:
    Type: AWS::EC2::Subnet
    Properties:
      VpcId: !Ref Vpc
      CidrBlock: 10.0.0.0/25
      AvailabilityZone: !Ref ZoneA
  SubnetB:
    Type: AWS::EC2::Subnet
    Properties:
      VpcId: !Ref Vpc
      CidrBlock: 10.0.0.128/25
      AvailabilityZone: !Ref ZoneB
  SubnetARoutes:
    Type: AWS::EC2::SubnetRouteTableAssociation
    Properties: { SubnetId: !Ref SubnetA, RouteTableId: !Ref Routes }
  SubnetBRoutes:
    Type: AWS::EC2::SubnetRouteTableAssociation
    Properties: { SubnetId: !Ref SubnetB, RouteTableId: !Ref Routes }

  BalancerAccess:
    Type: AWS::EC2::SecurityGroup
    Properties:
      GroupDescription: The load balancer
      VpcId: !Ref Vpc
      SecurityGroupIngress:
        - { IpProtocol: tcp, FromPort: 80, ToPort: 80, CidrIp: !Ref AllowFrom }
  ApplicationAccess:
    Type: AWS::EC2::SecurityGroup
    Properties:
      GroupDescription: The application
      VpcId: !Ref Vpc
      SecurityGroupIngress:
        - { IpProtocol: tcp, FromPort: 8080, ToPort: 8080, SourceSecurityGroupId: !GetAtt BalancerAccess.GroupId }
  DatabaseAccess:
    Type: AWS::EC2::SecurityGroup
    Properties:
      GroupDescription: The database
      VpcId: !Ref Vpc
      SecurityGroupIngress:
        - { IpProtocol: tcp, FromPort: 5432, ToPort: 5432, SourceSecurityGroupId: !GetAtt ApplicationAccess.GroupId }

  DatabaseSubnets:
    Type: AWS::RDS::DBSubnetGroup
    Properties:
      DBSubnetGroupName: !Ref Name
      DBSubnetGroupDescription: The failoverd sandbox
      SubnetIds: [!Ref SubnetA, !Ref SubnetB]
  DatabaseParameters:
    Type: AWS::RDS::DBParameterGroup
    Condition: IsRds
    Properties:
      DBParameterGroupName: !Ref Name
      Description: The failoverd sandbox
      Family: !Join ["", [postgres, !Select [0, !Split [".", !Ref EngineVersion]]]]
      Parameters: { log_min_duration_statement: "1000" }
  # The replica is Multi-AZ too, so that a failover does not downgrade the service.
  Database:
    Type: AWS::RDS::DBInstance
    Condition: IsRds
    DeletionPolicy: Delete
    UpdateReplacePolicy: Delete
    Properties:
      DBInstanceIdentifier: !Ref Name
      DBInstanceClass: db.t4g.micro
      MultiAZ: true
      StorageType: gp3
      StorageEncrypted: !If [IsFirst, true, !Ref AWS::NoValue]
      KmsKeyId: alias/aws/rds
      DBParameterGroupName: !Ref DatabaseParameters
      PubliclyAccessible: false
      DBSubnetGroupName: !Ref DatabaseSubnets
      VPCSecurityGroups: [!GetAtt DatabaseAccess.GroupId]
      SourceDBInstanceIdentifier: !If [IsFirst, !Ref AWS::NoValue, !Ref SourceDatabase]
      Engine: postgres
      EngineVersion: !If [IsFirst, !Ref EngineVersion, !Ref AWS::NoValue]
      AllocatedStorage: "20"
      BackupRetentionPeriod: !If [IsFirst, 1, !Ref AWS::NoValue]
      MasterUsername: !If [IsFirst, postgres, !Ref AWS::NoValue]
      MasterUserPassword: !If [IsFirst, !Ref Password, !Ref AWS::NoValue]
    Metadata:
      cfn-lint:
        config:
          # The password is random, and ends with the sandbox.
          ignore_checks: [W1011]

  GlobalDatabase:
    Type: AWS::RDS::GlobalCluster
    Condition: IsFirstAurora
    Properties:
      GlobalClusterIdentifier: !Ref Name
      Engine: aurora-postgresql
      EngineVersion: !Ref EngineVersion
  DatabaseCluster:
    Type: AWS::RDS::DBCluster
    Condition: IsAurora
    DeletionPolicy: Delete
    UpdateReplacePolicy: Delete
    Properties:
      DBClusterIdentifier: !Sub ${Name}-${AWS::Region}
      GlobalClusterIdentifier: !If [IsFirstAurora, !Ref GlobalDatabase, !Ref Name]
      Engine: aurora-postgresql
      EngineVersion: !Ref EngineVersion
      Port: 5432
      DBSubnetGroupName: !Ref DatabaseSubnets
      VpcSecurityGroupIds: [!GetAtt DatabaseAccess.GroupId]
      MasterUsername: !If [IsFirst, postgres, !Ref AWS::NoValue]
      MasterUserPassword: !If [IsFirst, !Ref Password, !Ref AWS::NoValue]
    Metadata:
      cfn-lint:
        config:
          ignore_checks: [W1011]
  ClusterInstance:
    Type: AWS::RDS::DBInstance
    Condition: IsAurora
    DeletionPolicy: Delete
    UpdateReplacePolicy: Delete
    Properties:
      DBInstanceIdentifier: !Ref Name
      DBClusterIdentifier: !Ref DatabaseCluster
      DBInstanceClass: db.r6g.large
      Engine: aurora-postgresql
      PubliclyAccessible: false
      DBSubnetGroupName: !Ref DatabaseSubnets

  Balancer:
    Type: AWS::ElasticLoadBalancingV2::LoadBalancer
    DependsOn: DefaultRoute
    Properties:
      Name: !Ref Name
      Scheme: internet-facing
      Subnets: [!Ref SubnetA, !Ref SubnetB]
      SecurityGroups: [!GetAtt BalancerAccess.GroupId]
  Targets:
    Type: AWS::ElasticLoadBalancingV2::TargetGroup
    Properties:
      Name: !Ref Name
      VpcId: !Ref Vpc
      Protocol: HTTP
      Port: 8080
      TargetType: !If [IsRds, instance, ip]
      HealthCheckPath: /alive
      HealthCheckIntervalSeconds: 10
      HealthyThresholdCount: 2
      TargetGroupAttributes:
        - { Key: deregistration_delay.timeout_seconds, Value: "10" }
  Listener:
    Type: AWS::ElasticLoadBalancingV2::Listener
    Properties:
      LoadBalancerArn: !Ref Balancer
      Protocol: HTTP
      Port: 80
      DefaultActions:
        - { Type: forward, TargetGroupArn: !Ref Targets }
  Application:
    Type: AWS::EC2::LaunchTemplate
    Condition: IsRds
    Properties:
      LaunchTemplateName: !Ref Name
      LaunchTemplateData:
        ImageId: !Ref Image
        InstanceType: t4g.micro
        SecurityGroupIds: [!GetAtt ApplicationAccess.GroupId]
        UserData:
          Fn::Base64:
            Fn::Sub:
              - |
                #!/bin/sh
                dnf install -y python3-psycopg2
                cat > /opt/application.py <<'END'
                ${Program}
                END
                systemd-run --property=DynamicUser=yes --property=Restart=always \
                  --setenv=PGHOST=${Host} --setenv=PGPASSWORD=${Password} /usr/bin/python3 /opt/application.py
              - Host: { "Fn::GetAtt": [Database, Endpoint.Address] }
  Group:
    Type: AWS::AutoScaling::AutoScalingGroup
    Condition: IsRds
    DependsOn: [Packages, SubnetARoutes, SubnetBRoutes]
    Properties:
      AutoScalingGroupName: !Ref Name
      LaunchTemplate: { LaunchTemplateId: !Ref Application, Version: !GetAtt Application.LatestVersionNumber }
      VPCZoneIdentifier: [!Ref SubnetA, !Ref SubnetB]
      TargetGroupARNs: [!Ref Targets]
      MinSize: "1"
      MaxSize: "2"
      DesiredCapacity: !If [IsFirst, "2", "1"]

  TaskCluster:
    Type: AWS::ECS::Cluster
    Condition: IsAurora
    Properties: { ClusterName: !Ref Name }
  Task:
    Type: AWS::ECS::TaskDefinition
    Condition: IsAurora
    Properties:
      Family: !Ref Name
      RequiresCompatibilities: [FARGATE]
      NetworkMode: awsvpc
      Cpu: "512"
      Memory: "1024"
      ContainerDefinitions:
        - Name: application
          Image: public.ecr.aws/amazonlinux/amazonlinux:2023
          Command: [sh, -c, 'dnf install -y python3-psycopg2 && exec python3 -c "$PROGRAM"']
          PortMappings:
            - ContainerPort: 8080
          Environment:
            - { Name: PROGRAM, Value: !Ref Program }
            # We assume that the endpoint of the only instance serves in both roles, unlike that of the cluster.
            - { Name: PGHOST, Value: { "Fn::GetAtt": [ClusterInstance, Endpoint.Address] } }
            - { Name: PGPASSWORD, Value: !Ref Password }
  Service:
    Type: AWS::ECS::Service
    Condition: IsAurora
    DependsOn: [Listener, SubnetARoutes, SubnetBRoutes]
    Properties:
      ServiceName: !Ref Name
      Cluster: !Ref TaskCluster
      TaskDefinition: !Ref Task
      LaunchType: FARGATE
      DesiredCount: !If [IsFirst, 2, 1]
      HealthCheckGracePeriodSeconds: 300
      LoadBalancers:
        - { TargetGroupArn: !Ref Targets, ContainerName: application, ContainerPort: 8080 }
      NetworkConfiguration:
        AwsvpcConfiguration:
          # A task fetches its image and packages through this address. Only the load balancer can connect to it.
          AssignPublicIp: ENABLED
          Subnets: [!Ref SubnetA, !Ref SubnetB]
          SecurityGroups: [!GetAtt ApplicationAccess.GroupId]
  # A move changes these limits, which shows whether the generated policy allows that.
  ServiceLimits:
    Type: AWS::ApplicationAutoScaling::ScalableTarget
    Condition: IsAurora
    Properties:
      ServiceNamespace: ecs
      ScalableDimension: ecs:service:DesiredCount
      ResourceId: !Sub service/${TaskCluster}/${Service.Name}
      MinCapacity: 1
      MaxCapacity: 2

  # A topic without a confirmed subscriber pages nobody. A queue of the same account needs no confirmation.
  Pager:
    Type: AWS::SNS::Topic
    Properties:
      TopicName: !Ref Name
      Subscription:
        - { Protocol: sqs, Endpoint: !GetAtt Pages.Arn }
  Pages:
    Type: AWS::SQS::Queue
    Properties: { QueueName: !Ref Name }
  PagesAccess:
    Type: AWS::SQS::QueuePolicy
    Properties:
      Queues: [!Ref Pages]
      PolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Effect: Allow
            Action: sqs:SendMessage
            Principal: { Service: sns.amazonaws.com }
            Resource: !GetAtt Pages.Arn
            Condition: { ArnEquals: { "aws:SourceArn": !Ref Pager } }

  # A private zone needs no domain, and is visible only in the sandbox.
  Zone:
    Type: AWS::Route53::HostedZone
    Condition: IsFirst
    Properties:
      Name: !Sub ${Name}.internal
      VPCs:
        - { VPCId: !Ref Vpc, VPCRegion: !Ref AWS::Region }
  Alias:
    Type: AWS::Route53::RecordSet
    Condition: IsFirst
    Properties:
      HostedZoneId: !Ref Zone
      Name: !Sub api.${Name}.internal
      Type: A
      AliasTarget:
        DNSName: !GetAtt Balancer.DNSName
        HostedZoneId: !GetAtt Balancer.CanonicalHostedZoneID
        EvaluateTargetHealth: false
  # It has no permissions until prove.py gives it the policy that `failoverd iam` prints.
  Role:
    Type: AWS::IAM::Role
    Condition: IsFirst
    Properties:
      RoleName: !Ref Name
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Effect: Allow
            Action: sts:AssumeRole
            Principal: { AWS: !Sub "arn:${AWS::Partition}:iam::${AWS::AccountId}:root" }

Outputs:
  Vpc:
    Value: !Ref Vpc
  Balancer:
    Value: !GetAtt Balancer.DNSName
  Targets:
    Value: !Ref Targets
  Pager:
    Value: !Ref Pager
  Zone:
    Condition: IsFirst
    Value: !Ref Zone
  Role:
    Condition: IsFirst
    Value: !GetAtt Role.Arn
