// The packets of MQTT at QoS 1, without its logic. Each birdhouse has a link and a TCP connection to the hub.
// The hub passes each reading on to the sink, and both acknowledge it. Clients ping the hub every 15 s.
#include "readings.h"

#include "ns3/config.h"
#include "ns3/internet-stack-helper.h"
#include "ns3/ipv4-address-helper.h"
#include "ns3/point-to-point-helper.h"
#include "ns3/string.h"
#include "ns3/tcp-socket-factory.h"
#include "ns3/traffic-control-helper.h"
#include "ns3/uinteger.h"

const uint16_t PORT = 1883;
const uint32_t PUBACK_BYTES = 4, PING_BYTES = 2;
const double KEEPALIVE_S = 15;

// One end of a connection that gets readings. Nothing is lost, so a ping is the only short rest of a segment.
void
OnReadings(Readings* readings, Readings::Send pass_on, Ptr<Socket> socket)
{
    Ptr<Packet> received = socket->Recv();
    for (; received->GetSize() >= readings->bytes; received->RemoveAtStart(readings->bytes))
    {
        pass_on(received->CreateFragment(0, readings->bytes));
        socket->Send(Create<Packet>(PUBACK_BYTES));
    }
    if (received->GetSize() == PING_BYTES)
    {
        socket->Send(Create<Packet>(PING_BYTES));
    }
}

void
OnAnswer(Ptr<Socket> socket)
{
    socket->Recv();
}

void
Ping(Ptr<Socket> socket)
{
    socket->Send(Create<Packet>(PING_BYTES));
    Simulator::Schedule(Seconds(KEEPALIVE_S), Ping, socket);
}

void
OnTransmission(Readings* readings, Ptr<const Packet>)
{
    readings->frames++;
}

void
Listen(Readings& readings, Ptr<Node> node, Readings::Send pass_on)
{
    Ptr<Socket> listener = Socket::CreateSocket(node, TcpSocketFactory::GetTypeId());
    listener->Bind(InetSocketAddress(Ipv4Address::GetAny(), PORT));
    listener->Listen();
    auto receive = [&readings, pass_on](Ptr<Socket> socket) { OnReadings(&readings, pass_on, socket); };
    auto accept = [receive](Ptr<Socket> socket, const Address&) { socket->SetRecvCallback(receive); };
    listener->SetAcceptCallback(MakeNullCallback<bool, Ptr<Socket>, const Address&>(), accept);
}

// Lays a link and connects over it. Returns the function that sends from `client` to `server`.
Readings::Send
Connect(Readings& readings, Ptr<Node> client, Ptr<Node> server, std::string rate, std::string delay)
{
    static Ipv4AddressHelper addresses("10.0.0.0", "255.255.255.252");
    PointToPointHelper link;
    link.SetDeviceAttribute("DataRate", StringValue(rate));
    link.SetChannelAttribute("Delay", StringValue(delay));
    NetDeviceContainer ends = link.Install(client, server);
    InetSocketAddress address(addresses.Assign(ends).GetAddress(1), PORT);
    addresses.NewNetwork();
    TrafficControlHelper().Uninstall(ends); // Birdhouse has no second queue, so ns-3 is spared it too.
    for (uint32_t end : {0, 1})
    {
        ends.Get(end)->TraceConnectWithoutContext("PhyTxBegin", MakeBoundCallback(OnTransmission, &readings));
    }
    Ptr<Socket> socket = Socket::CreateSocket(client, TcpSocketFactory::GetTypeId());
    socket->SetRecvCallback(MakeCallback(OnAnswer));
    Simulator::ScheduleNow([=] { socket->Connect(address); });
    Simulator::Schedule(Seconds(KEEPALIVE_S), Ping, socket);
    return [socket](Ptr<Packet> reading) { socket->Send(reading); };
}

int
main(int argc, char** argv)
{
    Readings readings(argc, argv);
    Config::SetDefault("ns3::TcpSocket::SegmentSize", UintegerValue(1448));
    NodeContainer nodes(readings.birdhouses + 2);
    InternetStackHelper stack;
    stack.SetIpv6StackInstall(false);
    stack.Install(nodes);
    Ptr<Node> sink = nodes.Get(0), hub = nodes.Get(readings.birdhouses + 1);
    Listen(readings, sink, [&readings](Ptr<Packet> reading) { readings.Arrive(reading); });
    Listen(readings, hub, Connect(readings, hub, sink, "100Mbps", "0.5ms"));
    for (uint32_t node = 1; node <= readings.birdhouses; node++)
    {
        readings.StartSensor(node, Connect(readings, nodes.Get(node), hub, "1Mbps", "10ms"));
    }
    readings.Run();
}
